//! Validation of common request fields. Each error names the invalid field.

use std::fmt::Display;
use std::str::FromStr;

use kontiki_broker::options::bounds;
use kontiki_broker::{Error, Routing};
use kontiki_proto::v1;
use kontiki_storage::id::NodeId;

/// To list the valid values of a protobuf enum in an error message, the numbers below this are
/// tried.
const ENUM_VALUES: i32 = 32;

/// Checks that the number of partitions, queries or targets is at least 1 and within the limit.
pub(super) fn check_count(field: &str, count: usize) -> Result<(), Error> {
    if (1..=bounds::PARTITIONS_MAX).contains(&count) {
        return Ok(());
    }
    let expected = format!("1 to {}", bounds::PARTITIONS_MAX);
    Err(Error::invalid(&format!("the number of {field}"), count, &expected))
}

/// Checks that a required string is not empty.
pub(super) fn non_empty(field: impl Display, text: &str) -> Result<(), Error> {
    if text.is_empty() {
        return Err(Error::invalid(&field.to_string(), "empty", "a name or address"));
    }
    Ok(())
}

/// Parses an enum value. `name` returns the protobuf name of a value, for the error message.
pub(super) fn parse_enum<E: TryFrom<i32>>(
    field: impl Display,
    value: i32,
    name: impl Fn(&E) -> &'static str,
) -> Result<E, Error> {
    E::try_from(value).map_err(|_| {
        let known = (0..ENUM_VALUES).filter_map(|number| {
            let value = E::try_from(number).ok()?;
            Some(format!("{} ({number})", name(&value)))
        });
        let expected = format!("one of {}", known.collect::<Vec<_>>().join(", "));
        Error::invalid(&field.to_string(), value, &expected)
    })
}

/// Parses the `routing` field, which selects whether a request is forwarded to the leader.
pub(super) fn routing(value: i32) -> Result<Routing, Error> {
    Ok(match parse_enum("routing", value, v1::Routing::as_str_name)? {
        v1::Routing::Forward => Routing::Forward,
        v1::Routing::LeaderOnly => Routing::LeaderOnly,
    })
}

/// Converts a number to its storage type, and checks that it does not exceed `max`.
pub(super) fn in_range<T, U>(field: impl Display, value: T, max: U) -> Result<U, Error>
where
    T: TryInto<U> + Display + Copy,
    U: Display + PartialOrd,
{
    let expected = || Error::invalid(&field.to_string(), value, &format!("0 to {max}"));
    let converted = value.try_into().map_err(|_| expected())?;
    if converted > max { Err(expected()) } else { Ok(converted) }
}

/// Parses a node ID; 0 is invalid.
pub(super) fn node_id(field: &str, node: u32) -> Result<NodeId, Error> {
    if node == 0 {
        return Err(Error::invalid(field, node, "a node id of at least 1"));
    }
    Ok(NodeId(node))
}

/// Checks that an address has the form `host:port`.
pub(super) fn check_address(field: &str, address: &str) -> Result<(), Error> {
    let parts = address.rsplit_once(':');
    if parts.is_some_and(|(host, port)| !host.is_empty() && u16::from_str(port).is_ok()) {
        return Ok(());
    }
    let shown = if address.is_empty() { "empty" } else { address };
    Err(Error::invalid(field, shown, "host:port"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kontiki_broker::{Code, Kind};

    #[test]
    fn counts_are_bounded() {
        assert_eq!(check_count("queries", 1), Ok(()));
        assert_eq!(check_count("queries", 1_024), Ok(()));
        for wrong in [0, 1_025] {
            let error = check_count("queries", wrong).expect_err("out of bounds");
            assert_eq!((error.kind, error.code), (Kind::Invalid, Code::INVALID_FIELD));
            assert!(error.detail.contains("queries is"), "{error}");
        }
    }

    #[test]
    fn an_unknown_enum_value_lists_the_known_ones() {
        assert_eq!(routing(1), Ok(Routing::LeaderOnly));
        let error = routing(7).expect_err("7 is not a valid value");
        let expected = "routing is 7, expected one of ROUTING_FORWARD (0), ROUTING_LEADER_ONLY (1)";
        assert!(error.detail.starts_with(expected), "{error}");
        assert!(routing(-1).is_err());
    }

    #[test]
    fn numbers_must_be_in_range() {
        assert_eq!(in_range("epoch", 32_767_u32, i16::MAX), Ok(32_767_i16));
        assert!(in_range("epoch", 32_768_u32, i16::MAX).is_err());
        assert!(in_range("timeout_ms", 300_001_u32, 300_000_u32).is_err());
    }

    #[test]
    fn addresses_need_a_port() {
        assert!(check_address("peer_address", "a:7401").is_ok());
        assert!(check_address("peer_address", "[::1]:7401").is_ok());
        for wrong in ["", "a", "a:", ":7401", "a:99999", "a:b"] {
            assert!(check_address("peer_address", wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn node_ids_start_at_1() {
        assert_eq!(node_id("to_node", 1), Ok(NodeId(1)));
        assert!(node_id("to_node", 0).is_err());
    }
}
