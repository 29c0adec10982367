//! Response size limits. gRPC clients accept at most 4 MiB per message by default, and a client
//! cannot advance past a response that it cannot read. A response therefore holds as many items as
//! fit into `grpc.answer_bytes_max`, but always at least one.

use kontiki_proto::v1;
use prost::Message;

/// Bytes reserved for a response's fields other than its list.
const OTHERS: usize = 64;
/// Maximum size of a field's tag and length prefix.
const FRAME: usize = 6;

/// Returns the encoded size of an item as a field of another message.
pub(super) fn of(item: &impl Message) -> usize {
    framed(item.encoded_len())
}

/// Returns the encoded size of a field with `bytes` bytes of content.
pub(super) const fn framed(bytes: usize) -> usize {
    bytes + FRAME
}

/// Returns the size of a response that contains this item and a few small fields.
pub(super) fn whole(item: &impl Message) -> usize {
    item.encoded_len() + OTHERS
}

/// Truncates a page to the items that fit into one response. Also returns whether any were removed.
pub(super) fn page<M: Message>(mut items: Vec<M>, bytes_max: usize) -> (Vec<M>, bool) {
    let count = fitting(items.iter().map(of), bytes_max.saturating_sub(OTHERS));
    let cut = count < items.len();
    items.truncate(count);
    (items, cut)
}

/// Returns how many leading items fit into `room` bytes. The first always counts as fitting.
fn fitting(sizes: impl Iterator<Item = usize>, room: usize) -> usize {
    let mut taken = 0;
    let fits = |(at, size): &(usize, usize)| {
        taken += size;
        *at == 0 || taken <= room
    };
    sizes.enumerate().take_while(fits).count()
}

/// Splits items into ordered groups of at most `room` bytes. A larger item forms its own group.
pub(super) fn groups<T>(items: Vec<T>, size: impl Fn(&T) -> usize, room: usize) -> Vec<Vec<T>> {
    let mut groups: Vec<Vec<T>> = Vec::new();
    let mut taken = 0;
    for item in items {
        let size = size(&item);
        taken += size;
        match groups.last_mut() {
            Some(group) if taken <= room => group.push(item),
            Some(_) | None => {
                groups.push(vec![item]);
                taken = size;
            }
        }
    }
    groups
}

/// Splits a partition's records into groups of at most `room` bytes, and returns each group with
/// its next offset.
pub(super) fn records(
    records: Vec<v1::Record>,
    next_offset: u64,
    room: usize,
) -> Vec<(Vec<v1::Record>, u64)> {
    let groups = groups(records, of, room);
    let first = |group: &Vec<v1::Record>| group.first().map_or(next_offset, |first| first.offset);
    // Each group's next offset is the first offset of the following group.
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
        let (all, cut) = page(items.clone(), 5_000);
        assert_eq!((all.len(), cut), (3, false));
        let (some, cut) = page(items.clone(), 3_000);
        assert_eq!((some.len(), cut), (2, true));
        let answer = v1::MetadataResponse { nodes: some, ..Default::default() };
        assert!(answer.encoded_len() <= 3_000);
        let (one, cut) = page(items, 100);
        assert_eq!((one.len(), cut), (1, true));
        assert_eq!(page(Vec::<v1::NodeInfo>::new(), 100), (Vec::new(), false));
    }

    #[test]
    fn groups_keep_the_order_and_only_single_items_are_too_large() {
        let sizes = vec![3, 3, 3, 20, 1, 9, 1];
        let got = groups(sizes, |size| *size, 10);
        assert_eq!(got, [vec![3, 3, 3], vec![20], vec![1, 9], vec![1]]);
        assert!(groups(Vec::new(), |size| *size, 10).is_empty());
    }
}
