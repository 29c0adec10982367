//! Tests of the ACL APIs.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, DeleteTopicsRequest, DescribeAclsRequest, GroupId,
    OffsetDeleteRequest, TopicName,
};
use kontiki_broker::access::{
    Credentials, Kind, ResourceNames, Right, Rights, Rule, RuleSubject, format_rule,
};
use kontiki_broker::{Listener, Protocol, Session, testing};

use super::admin::{create, new_topic};
use super::logins::{log_in_as, start_with_auth};
use super::node::{Client, TestNode};
use crate::Options;
use crate::groups::text;

const ANY: i8 = 1;
const MATCH: i8 = 2;
const PERMISSIONS: [&str; 4] = ["unknown", "any", "deny", "allow"];
const RESOURCES: [&str; 7] = ["unknown", "any", "topic", "group", "cluster", "id", "token"];
const PATTERNS: [&str; 5] = ["unknown", "any", "match", "literal", "prefixed"];
const OPERATIONS: [&str; 13] = [
    "unknown",
    "any",
    "all",
    "read",
    "write",
    "create",
    "delete",
    "alter",
    "describe",
    "action",
    "describe-configs",
    "alter-configs",
    "idempotent",
];

/// Parses an ACL such as `allow User:ann read topic literal orders`.
fn acl(line: &str) -> AclCreation {
    let words: Vec<&str> = line.split(' ').collect();
    let code = |names: &[&str], at: usize| {
        i8::try_from(names.iter().position(|name| *name == words[at]).unwrap()).unwrap()
    };
    AclCreation::default()
        .with_permission_type(code(&PERMISSIONS, 0))
        .with_principal(text(words[1]))
        .with_operation(code(&OPERATIONS, 2))
        .with_resource_type(code(&RESOURCES, 3))
        .with_resource_pattern_type(code(&PATTERNS, 4))
        .with_resource_name(text(words[5]))
        .with_host(text(words.get(6).copied().unwrap_or("*")))
}

pub(super) async fn add(client: &mut Client, lines: &[&str]) -> Vec<i16> {
    let creations = lines.iter().map(|line| acl(line)).collect();
    let response = client.call(3, &CreateAclsRequest::default().with_creations(creations)).await;
    response.results.iter().map(|result| result.error_code).collect()
}

/// Deletes exactly one ACL. Returns the error code and the number of deleted ACLs.
async fn remove(client: &mut Client, line: &str) -> (i16, usize) {
    let acl = acl(line);
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(acl.resource_type)
        .with_resource_name_filter(Some(acl.resource_name))
        .with_pattern_type_filter(acl.resource_pattern_type)
        .with_principal_filter(Some(acl.principal))
        .with_host_filter(Some(acl.host))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type);
    let response = client.call(3, &DeleteAclsRequest::default().with_filters(vec![filter])).await;
    (response.filter_results[0].error_code, response.filter_results[0].matching_acls.len())
}

/// Returns the matching ACLs, sorted, or the error code.
async fn list(client: &mut Client, pattern: i8, name: Option<&str>) -> Result<Vec<String>, i16> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(name.map(text))
        .with_pattern_type_filter(pattern)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let response = client.call(1, &request).await;
    let mut lines = Vec::new();
    for resource in &response.resources {
        lines.extend(resource.acls.iter().map(|acl| {
            let words = [
                PERMISSIONS[acl.permission_type as usize],
                acl.principal.as_str(),
                OPERATIONS[acl.operation as usize],
                RESOURCES[resource.resource_type as usize],
                PATTERNS[resource.pattern_type as usize],
                resource.resource_name.as_str(),
            ];
            words.join(" ")
        }));
    }
    lines.sort_unstable();
    if response.error_code == 0 { Ok(lines) } else { Err(response.error_code) }
}

/// Returns a gRPC session of `ann`, once it has the permissions that `is_ready` expects.
async fn grpc_session(node: &TestNode, is_ready: fn(&kontiki_broker::Client) -> bool) -> Session {
    let log_in = async || {
        let credentials = Credentials::Password { name: "ann", password: "correct horse" };
        node.broker.authenticator().authenticate(credentials, None).await.unwrap().client
    };
    testing::eventually("the ACLs apply", async || is_ready(&log_in().await)).await;
    node.broker.session(Listener::unnamed(Protocol::Grpc), log_in().await)
}

#[tokio::test]
async fn acls_are_described_as_they_were_created_and_deleted_one_by_one() {
    let (node, _directory) = start_with_auth().await;
    let mut root = log_in_as(&node, "root").await;
    let lines = [
        "allow User:* describe topic literal *",
        "allow User:ann all id prefixed ann-",
        "allow User:ann alter topic literal orders",
        "allow User:ann alter-configs topic literal orders",
        "allow User:ann idempotent cluster literal kafka-cluster",
        "allow User:ann read group literal *",
        "deny User:ann write topic prefixed ord",
    ];
    for _ in 0..2 {
        assert_eq!(add(&mut root, &lines).await, [0; 7]);
        assert_eq!(list(&mut root, ANY, None).await.unwrap(), lines);
    }
    assert_eq!(list(&mut root, ANY, Some("orders")).await.unwrap(), lines[2..4]);
    let applying = [0, 2, 3, 5, 6].map(|at| lines[at]);
    assert_eq!(list(&mut root, MATCH, Some("orders")).await.unwrap(), applying);
    assert_eq!(list(&mut root, 0, None).await, Err(42));
    for (at, line) in lines.iter().enumerate() {
        assert_eq!(remove(&mut root, line).await, (0, 1), "{line}");
        assert_eq!(list(&mut root, ANY, None).await.unwrap(), lines[at + 1..]);
    }
    assert!(node.session().list_rules().unwrap().is_empty());
}

#[tokio::test]
async fn a_principal_may_contain_colons() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    let lines = [
        "allow User:spiffe://example.org/worker read topic literal orders",
        "allow User:system:serviceaccount:shop:worker read topic literal orders",
    ];
    assert_eq!(add(&mut client, &lines).await, [0, 0]);
    assert_eq!(list(&mut client, ANY, None).await.unwrap(), lines);
}

#[tokio::test]
async fn acls_that_would_not_be_enforced_are_refused() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    let rows = [
        ("allow User:ann read topic literal orders 127.0.0.1", 42),
        ("deny Group:crew read topic literal orders", 42),
        ("deny User:CN=ann,O=shop read topic literal orders", 42),
        ("deny User: read topic literal orders", 42),
        ("deny User:ann read topic literal orders*", 42),
        ("deny User:ann read topic literal orders", 0),
        ("deny User:ann idempotent cluster literal kafka-cluster", 42),
        ("allow User:ann alter cluster literal other", 42),
        ("allow User:ann describe token literal a", 42),
        ("allow User:ann any topic literal orders", 42),
        ("allow User:ann read topic match orders", 42),
        ("allow User:ann read topic prefixed ", 42),
        ("deny User:* read topic literal orders", 54),
        ("deny User:system:serviceaccount:shop:* read topic literal orders", 42),
    ];
    assert_eq!(add(&mut client, &rows.map(|row| row.0)).await, rows.map(|row| row.1));
    assert_eq!(list(&mut client, ANY, None).await.unwrap(), [rows[5].0]);
}

#[tokio::test]
async fn acls_apply_to_other_protocols_and_keep_configs_separate() {
    let (node, _directory) = start_with_auth().await;
    let mut root = log_in_as(&node, "root").await;
    create(&mut root, 7, vec![new_topic("a1"), new_topic("a2"), new_topic("b")]).await;
    node.create_user("ann", "correct horse", &[]).await;
    let lines = [
        "allow User:ann alter topic prefixed a",
        "deny User:* alter topic literal a2",
        "allow User:ann alter-configs topic literal b",
    ];
    assert_eq!(add(&mut root, &lines).await, [0; 3]);
    let ann = grpc_session(&node, |ann| ann.allowed(Right::Alter, Kind::Topic, "a1")).await;
    for (name, expected) in [("a1", (true, false)), ("a2", (false, false)), ("b", (false, true))] {
        let added = ann.add_partitions(name, 9, true).await;
        let altered = ann.alter_topic(name, Default::default(), Vec::new(), true).await;
        assert_eq!((added.is_ok(), altered.is_ok()), expected, "{name}");
        assert_eq!(ann.topic_settings(name).await.is_ok(), expected.1, "{name}");
    }
    assert!(ann.describe_topic("a1").await.unwrap().settings.is_empty());
}

#[tokio::test]
async fn delete_on_the_cluster_deletes_topics_by_name_and_by_id() {
    let (node, _directory) = start_with_auth().await;
    node.create_user("ann", "correct horse", &[]).await;
    let mut root = log_in_as(&node, "root").await;
    let created = create(&mut root, 7, vec![new_topic("a"), new_topic("b")]).await;
    let request = DeleteTopicsRequest::default().with_topics(vec![
        DeleteTopicState::default().with_name(Some(text("a").into())),
        DeleteTopicState::default().with_name(None).with_topic_id(created[1].topic_id),
    ]);
    let delete = async || -> Vec<i16> {
        let response = log_in_as(&node, "ann").await.call(6, &request).await;
        response.responses.iter().map(|result| result.error_code).collect()
    };
    assert_eq!(delete().await, [29, 100]);
    assert_eq!(add(&mut root, &["allow User:ann delete cluster literal kafka-cluster"]).await, [0]);
    grpc_session(&node, |ann| ann.allowed(Right::Delete, Kind::Topic, "a")).await;
    assert_eq!(delete().await, [0, 0]);
}

#[tokio::test]
async fn rules_appear_as_acls_and_lose_only_the_deleted_right() {
    let node = TestNode::start(Options::default()).await;
    let mut client = node.connect().await;
    for kind in [Some(Kind::Topic), None] {
        let rule = Rule {
            subject: RuleSubject::User("ann".to_owned()),
            allow: true,
            rights: Rights::of(&[Right::Read, Right::Write]),
            kind,
            names: ResourceNames::Prefix("a".to_owned()),
        };
        node.session().add_rule(rule).await.unwrap();
    }
    let lines = ["allow User:ann read topic prefixed a", "allow User:ann write topic prefixed a"];
    assert_eq!(list(&mut client, ANY, None).await.unwrap(), lines);
    assert_eq!(remove(&mut client, lines[1]).await, (0, 1));
    add(&mut client, &["allow User:bob alter cluster literal kafka-cluster"]).await;
    let rules = node.session().list_rules().unwrap();
    let expected = [
        "allow ann read topic a*",
        "allow ann read,write any a*",
        "allow bob alter cluster *",
        "allow bob alter access *",
    ];
    assert_eq!(rules.iter().map(|row| format_rule(&row.rule)).collect::<Vec<_>>(), expected);
}

#[tokio::test]
async fn acls_require_permissions_on_access_and_are_audited() {
    let mut file = testing::AuditFile::default();
    let node = TestNode::start_with(Options::default(), file.options()).await;
    let rule = Rule {
        subject: RuleSubject::User("eve".to_owned()),
        allow: true,
        rights: Rights::ALL,
        kind: Some(Kind::Cluster),
        names: ResourceNames::Prefix(String::new()),
    };
    node.broker.authenticator().add_rule(rule).await.unwrap();
    node.create_user("eve", "correct horse", &["writer"]).await;
    node.create_user("ann", "correct horse", &["administrator"]).await;
    let (mut eve, mut ann) = (log_in_as(&node, "eve").await, log_in_as(&node, "ann").await);
    let line = "deny User:eve all topic literal *";
    assert_eq!(add(&mut ann, &[line]).await, [0]);
    assert_eq!(add(&mut eve, &[line]).await, [31]);
    assert_eq!(remove(&mut eve, line).await, (31, 0));
    assert_eq!(list(&mut eve, ANY, None).await, Err(31));
    assert_eq!(remove(&mut ann, line).await, (0, 1));
    let entries = file.take(&node.broker);
    assert_eq!(entries.iter().filter(|it| it.starts_with("eve kafka ")).count(), 3, "{entries:?}");
    for verb in ["add_rule", "delete_rule"] {
        let expected = format!("ann kafka {verb} rule  ok: acl deny User:eve All topic *");
        assert!(entries.contains(&expected), "{entries:?}");
    }
}

#[tokio::test]
async fn an_acl_that_is_deleted_by_its_number_is_audited_as_an_acl() {
    let mut file = testing::AuditFile::default();
    let node = TestNode::start_with(Options::default(), file.options()).await;
    node.create_user("ann", "correct horse", &["administrator"]).await;
    let mut ann = log_in_as(&node, "ann").await;
    assert_eq!(add(&mut ann, &["deny User:eve alter-configs topic literal a"]).await, [0]);
    let number = node.session().list_rules().unwrap()[0].number;
    node.session().delete_rule(number).await.unwrap();
    let expected = format!(r#"rule {number} ok: acl deny User:eve AlterConfigs topic "a""#);
    let entries = file.take(&node.broker);
    assert!(entries.iter().any(|entry| entry.ends_with(&expected)), "{entries:?}");
}

#[tokio::test]
async fn deleting_offsets_with_delete_on_the_group_needs_read_on_the_topic() {
    let (node, _directory) = start_with_auth().await;
    let mut root = log_in_as(&node, "root").await;
    node.create_user("ann", "correct horse", &[]).await;
    let lines = ["allow User:ann delete group literal g", "allow User:ann read topic literal a"];
    assert_eq!(add(&mut root, &lines).await, [0; 2]);
    grpc_session(&node, |ann| ann.allowed(Right::Read, Kind::Topic, "a")).await;
    let mut ann = log_in_as(&node, "ann").await;
    let request = |name: &str| {
        let topic = OffsetDeleteRequestTopic::default()
            .with_name(TopicName(text(name)))
            .with_partitions(vec![OffsetDeleteRequestPartition::default()]);
        OffsetDeleteRequest::default().with_group_id(GroupId(text("g"))).with_topics(vec![topic])
    };
    assert_eq!(ann.call(0, &request("b")).await.topics[0].partitions[0].error_code, 29);
    assert_eq!(ann.call(0, &request("a")).await.error_code, 69, "the group does not exist");
}
