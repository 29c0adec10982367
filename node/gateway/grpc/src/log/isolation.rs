//! The isolation level of a read, from the request or the call's metadata.

use kontiki_broker::Error;
use kontiki_broker::fetch::Isolation;
use kontiki_proto::isolation::{KEY, READ_COMMITTED, READ_UNCOMMITTED};
use kontiki_proto::v1::IsolationLevel;
use tonic::metadata::MetadataMap;

use crate::fields;

/// Returns the requested isolation. gRPC responses have no list of aborted transactions, so the
/// node drops their records.
pub(super) fn parse(field: i32, metadata: &MetadataMap) -> Result<Isolation, Error> {
    Ok(from_field(field)?.unwrap_or(from_metadata(metadata)?))
}

pub(super) fn from_field(field: i32) -> Result<Option<Isolation>, Error> {
    Ok(match fields::parse_enum("isolation", field, IsolationLevel::as_str_name)? {
        IsolationLevel::Unspecified => None,
        IsolationLevel::ReadUncommitted => Some(Isolation::Uncommitted),
        IsolationLevel::ReadCommitted => Some(Isolation::Filtered),
    })
}

pub(super) fn from_metadata(metadata: &MetadataMap) -> Result<Isolation, Error> {
    let Some(value) = metadata.get(KEY) else { return Ok(Isolation::Filtered) };
    match value.to_str() {
        Ok(READ_COMMITTED) => Ok(Isolation::Filtered),
        Ok(READ_UNCOMMITTED) => Ok(Isolation::Uncommitted),
        Ok(_) | Err(_) => {
            let value = format!("{:?}", String::from_utf8_lossy(value.as_encoded_bytes()));
            let expected = format!("{READ_COMMITTED} or {READ_UNCOMMITTED}");
            Err(Error::invalid(&format!("the metadata {KEY}"), value, &expected))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_read_committed_and_an_unknown_level_is_refused() {
        let parse_value = |value: &str| {
            let mut metadata = MetadataMap::new();
            metadata.insert("kontiki-isolation", value.parse().expect("a header value"));
            parse(0, &metadata)
        };
        assert_eq!(parse(0, &MetadataMap::new()), Ok(Isolation::Filtered));
        assert_eq!(parse_value("read_uncommitted"), Ok(Isolation::Uncommitted));
        assert_eq!(parse_value("read_committed"), Ok(Isolation::Filtered));
        let detail = parse_value("committed").expect_err("an unknown level").detail;
        assert!(detail.starts_with("the metadata kontiki-isolation is \"committed\""), "{detail}");
    }

    #[test]
    fn the_field_takes_precedence_over_the_metadata() {
        let mut metadata = MetadataMap::new();
        metadata.insert(KEY, READ_UNCOMMITTED.parse().expect("a header value"));
        assert_eq!(parse(IsolationLevel::ReadCommitted.into(), &metadata), Ok(Isolation::Filtered));
        metadata.insert(KEY, READ_COMMITTED.parse().expect("a header value"));
        let uncommitted = IsolationLevel::ReadUncommitted.into();
        assert_eq!(parse(uncommitted, &metadata), Ok(Isolation::Uncommitted));
        assert!(parse(99, &metadata).unwrap_err().detail.starts_with("isolation is 99"));
    }
}
