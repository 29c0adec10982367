//! Tests of the rights that Kafka's ACLs grant.

use super::*;

fn acl(allow: bool, operation: AclOperation, kind: Kind) -> Acl {
    let names = ResourceNames::Exact("x".to_owned());
    Acl { kind, names, subject: RuleSubject::AllUsers, operation, allow }
}

/// Returns all rights on resources named `x` and on their configs, for a user with a role and ACLs.
fn granted(role: &str, all: &[Acl]) -> String {
    let mut grants = Grants::of(&Access::default(), "ann", &[role.to_owned()]);
    grants.add_acls(all);
    let mut found = Vec::new();
    for kind in Kind::ALL {
        let allowed = Right::ALL
            .iter()
            .filter(|right| **right != Right::Browse)
            .filter(|right| grants.allow(**right, *kind, "x"));
        found.extend(allowed.map(|right| format!("{right}:{kind}")));
    }
    for kind in [Kind::Topic, Kind::Cluster, Kind::Access] {
        let rights = [Right::Alter, Right::Describe].into_iter();
        let allowed = rights.filter(|right| grants.on_configs().allow(*right, kind, "x"));
        found.extend(allowed.map(|right| format!("{right}:{kind}-configs")));
    }
    found.join(" ")
}

#[test]
fn an_acl_grants_only_its_operation_and_what_kafka_implies() {
    use AclOperation as Op;
    for (operation, kind, expected) in [
        (Op::Read, Kind::Topic, "read:topic describe:topic"),
        (Op::Create, Kind::Topic, "create:topic"),
        (Op::Alter, Kind::Topic, "alter:topic describe:topic"),
        (Op::Describe, Kind::Topic, "describe:topic"),
        (Op::AlterConfigs, Kind::Topic, "alter:topic-configs describe:topic-configs"),
        (Op::DescribeConfigs, Kind::Topic, "describe:topic-configs"),
        (Op::Read, Kind::Group, "read:group describe:group"),
        (Op::Alter, Kind::Group, ""),
        (Op::All, Kind::Transaction, "write:transaction describe:transaction"),
        (Op::Read, Kind::Cluster, ""),
        (Op::ClusterAction, Kind::Cluster, ""),
        (Op::IdempotentWrite, Kind::Cluster, ""),
        (Op::Create, Kind::Cluster, "create:topic"),
        (Op::Delete, Kind::Cluster, "delete:topic"),
        (Op::Describe, Kind::Cluster, "describe:cluster describe:access"),
        (Op::Alter, Kind::Cluster, "alter:cluster describe:cluster alter:access describe:access"),
        (Op::DescribeConfigs, Kind::Cluster, "describe:cluster-configs describe:access-configs"),
    ] {
        assert_eq!(granted("", &[acl(true, operation, kind)]), expected, "{operation} {kind}");
    }
    let all = granted("", &[acl(true, Op::All, Kind::Cluster)]);
    assert!(all.contains("create:topic") && !all.contains("read:"), "{all}");
}

#[test]
fn a_denied_operation_is_removed_whatever_allows_it() {
    use AclOperation as Op;
    for (operation, kind, removed) in [
        (Op::Write, Kind::Topic, "write:topic"),
        (Op::Create, Kind::Topic, "create:topic"),
        (Op::Alter, Kind::Topic, "alter:topic"),
        (Op::Describe, Kind::Topic, "describe:topic"),
        (Op::AlterConfigs, Kind::Topic, "alter:topic-configs"),
        (Op::DescribeConfigs, Kind::Topic, "describe:topic-configs"),
        (Op::Read, Kind::Group, "read:group alter:group"),
        (Op::Alter, Kind::Cluster, "alter:cluster alter:access"),
        (Op::Create, Kind::Cluster, ""),
        (Op::Delete, Kind::Cluster, ""),
    ] {
        let mut all: Vec<Acl> =
            [Kind::Topic, Kind::Group, Kind::Cluster].map(|kind| acl(true, Op::All, kind)).into();
        let before = granted(WRITER, &all);
        all.push(acl(false, operation, kind));
        let after = granted(WRITER, &all);
        let lost = before.split(' ').filter(|right| after.split(' ').all(|left| left != *right));
        assert_eq!(lost.collect::<Vec<_>>().join(" "), removed, "{operation} {kind}");
    }
    for operation in [Op::Create, Op::Delete] {
        let on_cluster = |allow| acl(allow, operation, Kind::Cluster);
        assert_eq!(granted("", &[on_cluster(true), on_cluster(false)]), "");
        assert_eq!(granted("", &[on_cluster(true), acl(false, operation, Kind::Topic)]), "");
    }
}
