//! Response size limits. gRPC clients accept at most 4 MiB per message by default, and a client
//! cannot advance past a response that it cannot read. A response therefore holds as many items as
//! fit into `grpc.answer_bytes_max`, but always at least one.

use kontiki_proto::v1;
use prost::Message;

/// Bytes reserved in a gRPC response for the small fields around its list of items.
const ENVELOPE_BYTES: usize = 64;
/// Maximum size of a field's tag and length prefix.
const FIELD_PREFIX_BYTES: usize = 6;

/// Returns the encoded size of an item as a field of another message.
pub(super) fn of(item: &impl Message) -> usize {
    framed(item.encoded_len())
}

/// Returns the encoded size of a field with `bytes` bytes of content.
pub(super) const fn framed(bytes: usize) -> usize {
    bytes + FIELD_PREFIX_BYTES
}

/// Returns the encoded size of `item`, plus room for the other fields of the response that carries
/// it.
pub(super) fn with_envelope(item: &impl Message) -> usize {
    item.encoded_len() + ENVELOPE_BYTES
}

/// Truncates a page to the items that fit into one response. Also returns whether any were removed.
pub(super) fn page<M: Message>(mut items: Vec<M>, bytes_max: usize) -> (Vec<M>, bool) {
    let count = page_length(&items, bytes_max);
    let truncated = count < items.len();
    items.truncate(count);
    (items, truncated)
}

/// Returns how many items from the start of a list fit into one response.
pub(super) fn page_length<M: Message>(items: &[M], bytes_max: usize) -> usize {
    count_fitting(items.iter().map(of), bytes_max.saturating_sub(ENVELOPE_BYTES))
}

/// Returns how many items from the start of a list fit into `capacity` bytes. The first item is
/// always included, even if it is too large.
fn count_fitting(sizes: impl Iterator<Item = usize>, capacity: usize) -> usize {
    let mut used = 0;
    let fits = |(at, size): &(usize, usize)| {
        used += size;
        *at == 0 || used <= capacity
    };
    sizes.enumerate().take_while(fits).count()
}

/// Splits items into ordered groups of at most `capacity` bytes. A larger item forms its own group.
pub(super) fn split<T>(items: Vec<T>, size: impl Fn(&T) -> usize, capacity: usize) -> Vec<Vec<T>> {
    let mut groups: Vec<Vec<T>> = Vec::new();
    let mut used = 0;
    for item in items {
        let size = size(&item);
        used += size;
        match groups.last_mut() {
            Some(group) if used <= capacity => group.push(item),
            Some(_) | None => {
                groups.push(vec![item]);
                used = size;
            }
        }
    }
    groups
}

/// Splits a partition's records into groups of at most `capacity` bytes, and returns each group
/// with its next offset.
pub(super) fn split_records(
    records: Vec<v1::Record>,
    next_offset: u64,
    capacity: usize,
) -> Vec<(Vec<v1::Record>, u64)> {
    let groups = split(records, of, capacity);
    let first = |group: &Vec<v1::Record>| group.first().map_or(next_offset, |first| first.offset);
    // After each chunk of records, reading continues at the first offset of the next chunk.
    let ends: Vec<u64> = groups.iter().skip(1).map(first).chain([next_offset]).collect();
    groups.into_iter().zip(ends).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_holds_what_fits_and_at_least_one_item() {
        let item = |bytes: usize| v1::NodeInfo { node_id: 0, address: "a".repeat(bytes) };
        let items = vec![item(1_000), item(1_000), item(1_000)];
        let (all, truncated) = page(items.clone(), 5_000);
        assert_eq!((all.len(), truncated), (3, false));
        let (some, truncated) = page(items.clone(), 3_000);
        assert_eq!((some.len(), truncated), (2, true));
        let response = v1::MetadataResponse { nodes: some, ..Default::default() };
        assert!(response.encoded_len() <= 3_000);
        let (one, truncated) = page(items, 100);
        assert_eq!((one.len(), truncated), (1, true));
        assert_eq!(page(Vec::<v1::NodeInfo>::new(), 100), (Vec::new(), false));
    }

    #[test]
    fn groups_keep_the_order_and_only_single_items_are_too_large() {
        let sizes = vec![3, 3, 3, 20, 1, 9, 1];
        let got = split(sizes, |size| *size, 10);
        assert_eq!(got, [vec![3, 3, 3], vec![20], vec![1, 9], vec![1]]);
        assert!(split(Vec::new(), |size| *size, 10).is_empty());
    }
}
