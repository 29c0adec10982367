//! A client's permissions as Kafka's authorized operations bit field.

use kontiki_broker::Client;
use kontiki_broker::access::{Kind, Right};

/// Each permission with the Kafka ACL operation codes that it grants.
const OPERATIONS: [(Right, &[u32]); 6] = [
    (Right::Read, &[3]),
    (Right::Write, &[4]),
    (Right::Create, &[5]),
    (Right::Delete, &[6]),
    // `ALTER` and `ALTER_CONFIGS`.
    (Right::Alter, &[7, 11]),
    // `DESCRIBE` and `DESCRIBE_CONFIGS`.
    (Right::Describe, &[8, 10]),
];

/// Returns the operations that `client` is authorized to perform on a resource.
pub(crate) fn allowed(client: &Client, kind: Kind, name: &str) -> i32 {
    let granted = OPERATIONS.iter().filter(|(right, _)| client.allowed(*right, kind, name));
    granted.flat_map(|(_, bits)| *bits).fold(0, |all, bit| all | 1 << bit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unrestricted_client_has_all_topic_operations() {
        let all = allowed(&Client::anonymous(), Kind::Topic, "t");
        assert_eq!(all, 0b1101_1111_1000);
    }
}
