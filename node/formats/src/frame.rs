//! Confluent's wire format, which puts a schema's id before a record's data or in a header.

/// The record header in which a message can declare its version label.
pub const VERSION_HEADER: &str = "version";
/// The record header that identifies the schema of the value.
pub const VALUE_HEADER: &str = "__value_schema_id";

/// The record header that identifies the schema of the key.
pub const KEY_HEADER: &str = "__key_schema_id";

const MAGIC_ID: u8 = 0;
const MAGIC_GUID: u8 = 1;

/// The content of a schema header. The bytes that follow the id are Protobuf's message indexes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeaderId<'a> {
    /// A schema id.
    Id(u32, &'a [u8]),
    /// A schema GUID.
    Guid([u8; 16], &'a [u8]),
}

/// Splits a framed value (a zero byte, then a big-endian id) into its schema id and its payload.
pub fn split(value: &[u8]) -> Option<(u32, &[u8])> {
    let (id, payload) = value.strip_prefix(&[MAGIC_ID])?.split_first_chunk()?;
    Some((u32::from_be_bytes(*id), payload))
}

/// Frames a payload; the reverse of [`split`].
pub(crate) fn join(id: u32, payload: &[u8]) -> Vec<u8> {
    [&[MAGIC_ID][..], &id.to_be_bytes(), payload].concat()
}

/// Parses the value of a [`VALUE_HEADER`] or [`KEY_HEADER`].
pub fn header_id(header_value: &[u8]) -> Option<HeaderId<'_>> {
    if let Some((id, indexes)) = split(header_value) {
        return Some(HeaderId::Id(id, indexes));
    }
    let (guid, indexes) = header_value.strip_prefix(&[MAGIC_GUID])?.split_first_chunk()?;
    Some(HeaderId::Guid(*guid, indexes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_needs_its_magic_byte_and_a_whole_id() {
        assert_eq!(split(b"\0\0\0\x01\x02{}"), Some((258, &b"{}"[..])));
        assert_eq!(split(b"\0\0\0\0\x07"), Some((7, &b""[..])));
        for value in [&b""[..], b"\0\0\0\0", b"\x01\0\0\0\x07", b"{\"a\":1}"] {
            assert_eq!(split(value), None);
        }
    }

    #[test]
    fn a_header_has_an_id_or_a_guid() {
        assert_eq!(header_id(b"\0\0\0\0\x07\0"), Some(HeaderId::Id(7, &[0])));
        let header = [&[1][..], &[9; 16], &[2, 4]].concat();
        assert_eq!(header_id(&header), Some(HeaderId::Guid([9; 16], &[2, 4])));
        assert_eq!(header_id(&header[..16]), None);
        assert_eq!(header_id(&[2; 17]), None);
    }
}
