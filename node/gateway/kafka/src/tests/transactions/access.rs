//! Tests of the permissions that transactions need.

use bytes::Bytes;
use kafka_protocol::messages::{
    ListTransactionsRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kontiki_broker::access::{Kind, ResourceNames, Right, Rights, Rule, RuleSubject};
use kontiki_broker::testing;

use super::admin::{find, list};
use super::*;

async fn log_in(node: &TestNode, user: &str) -> Client {
    let mut client = node.connect().await;
    let handshake = SaslHandshakeRequest::default().with_mechanism(text("PLAIN"));
    assert_eq!(client.call(1, &handshake).await.error_code, 0);
    let token = Bytes::from(format!("\0{user}\0correct horse"));
    let request = SaslAuthenticateRequest::default().with_auth_bytes(token);
    assert_eq!(client.call(2, &request).await.error_code, 0);
    client
}

#[tokio::test]
async fn each_denied_resource_has_its_own_error_code() {
    let directory = tempfile::tempdir().expect("temp directory is created");
    let node =
        TestNode::start_with(Options::default(), testing::root_access(directory.path())).await;
    let mut root = log_in(&node, "root").await;
    create_topic(&mut root, TOPIC).await;
    create_topic(&mut root, "secret").await;
    node.create_user("ann", "correct horse", &[]).await;
    for (kind, name) in [(Kind::Transaction, "hers"), (Kind::Topic, TOPIC)] {
        let rule = Rule {
            subject: RuleSubject::User("ann".to_owned()),
            allow: true,
            rights: Rights::of(&[Right::Write]),
            kind: Some(kind),
            names: ResourceNames::Exact(name.to_owned()),
        };
        node.session().add_rule(rule).await.expect("the rule is valid");
    }
    let mut ann = log_in(&node, "ann").await;

    let mut others = Producer::init(&mut root, "others", Variant::Old).await;
    others.write(&mut root, 0, "a").await;
    assert_eq!(find(&mut ann, 4, "others").await.0, 53);
    assert_eq!(ann.call(4, &init_request("others", 1_000)).await.error_code, 53);
    assert_eq!(others.add(&mut ann, 3, &[(TOPIC, 0)]).await, [53]);
    assert_eq!(others.add_group(&mut ann, 3).await, 53);
    assert_eq!(commit_offset(&mut ann, 5, &others.offset_request(1)).await, 53);
    assert_eq!(produce(&mut ann, 9, &others.request(0, "b")).await, [53]);
    assert_eq!(others.abort(&mut ann).await, 53);
    assert_eq!(describe(&mut ann, "others").await.error_code, 53);
    assert_eq!(others.commit(&mut root).await, 0, "denied requests supersede no connection");

    let mut hers = Producer::init(&mut ann, "hers", Variant::Old).await;
    assert_eq!(hers.add(&mut ann, 3, &[(TOPIC, 0), ("secret", 0)]).await, [55, 29]);
    assert_eq!(hers.add_group(&mut ann, 3).await, 30);
    assert_eq!(commit_offset(&mut ann, 5, &hers.offset_request(1)).await, 30);
    assert_eq!(list(&mut ann, ListTransactionsRequest::default()).await, "hers");
    hers.write(&mut ann, 0, "c").await;
    Producer::init(&mut ann, "hers", Variant::Old).await;
    assert_eq!(produce(&mut ann, 9, &hers.request(0, "d")).await, [47], "writing is enough");
    assert_eq!(committed(&mut root, 0).await, "a");
}

#[tokio::test]
async fn an_old_produce_cannot_join_the_transaction_of_another_transactional_id() {
    let (_node, mut client) = setup().await;
    let mut other = Producer::init(&mut client, "other", Variant::Old).await;
    Producer::init(&mut client, "own", Variant::Old).await;
    other.write(&mut client, 0, "a").await;
    for name in ["own", "unknown"] {
        let request = Producer { name, ..other.clone() }.request(0, "foreign");
        assert_eq!(produce(&mut client, 11, &request).await, [49]);
    }
    assert_eq!(other.commit(&mut client).await, 0);
    assert_eq!(committed(&mut client, 0).await, "a");
}
