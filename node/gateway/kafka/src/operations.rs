//! A client's permissions as Kafka's authorized operations bit field.

use kontiki_broker::Client;
use kontiki_broker::access::{AclOperation, Kind, Right};

/// The operations on a resource, each with the permission that it requires.
const OPERATIONS: [(AclOperation, Right); 6] = [
    (AclOperation::Read, Right::Read),
    (AclOperation::Write, Right::Write),
    (AclOperation::Create, Right::Create),
    (AclOperation::Delete, Right::Delete),
    (AclOperation::Alter, Right::Alter),
    (AclOperation::Describe, Right::Describe),
];

/// The operations on the configs of a resource.
const CONFIG_OPERATIONS: [(AclOperation, Right); 2] =
    [(AclOperation::AlterConfigs, Right::Alter), (AclOperation::DescribeConfigs, Right::Describe)];

/// Returns the operations that `client` is authorized to perform on a resource.
pub(crate) fn allowed(client: &Client, kind: Kind, name: &str) -> i32 {
    let on_resource = OPERATIONS.iter().filter(|(_, right)| client.allowed(*right, kind, name));
    let on_configs =
        CONFIG_OPERATIONS.iter().filter(|(_, right)| client.allowed_on_configs(*right, kind, name));
    let granted = bits(on_resource.chain(on_configs).map(|(operation, _)| *operation));
    // Kafka reports only the operations that exist for the kind of resource.
    if kind == Kind::Group {
        granted & !bits([AclOperation::Write, AclOperation::Create, AclOperation::Alter])
    } else if kind == Kind::Cluster {
        let unrestricted = client.may_do_everything().then_some(AclOperation::ClusterAction);
        // Idempotence needs no permission of its own.
        let implied = bits(unrestricted.into_iter().chain([AclOperation::IdempotentWrite]));
        implied | (granted & !bits([AclOperation::Read, AclOperation::Write, AclOperation::Delete]))
    } else {
        granted
    }
}

fn bits(operations: impl IntoIterator<Item = AclOperation>) -> i32 {
    operations.into_iter().fold(0, |all, operation| all | 1 << operation as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unrestricted_client_has_the_operations_of_each_kind() {
        let all = |kind| allowed(&Client::anonymous(), kind, "t");
        assert_eq!(all(Kind::Topic), 0b1101_1111_1000);
        assert_eq!(all(Kind::Group), 0b1101_0100_1000);
        assert_eq!(all(Kind::Cluster), 0b1_1111_1010_0000);
    }
}
