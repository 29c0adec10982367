//! Tests that a connection closes when its credentials expire or are revoked.

use std::time::Duration;

use kontiki_broker::BrokerConfig;
use kontiki_broker::access::UserChange;
use kontiki_broker::queues::Receive;
use kontiki_broker::testing::{self, Disk, tokens};
use tempfile::TempDir;

use super::client::{Client, recv, send};
use super::node::TestNode;
use crate::Options;

/// Starts a node with the administrator `ann`, whose first token expires in 100 seconds.
async fn start() -> (TestNode, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let start = testing::start(&Disk::new(), tokens::FIRST_EXPIRES_MS - 100_000);
    let start = BrokerConfig { access: tokens::options(dir.path()), ..start };
    let node = TestNode::run(start, Options::default()).await;
    node.create_user("ann", "", &["administrator"]).await;
    (node, dir)
}

async fn consumer(node: &TestNode, name: &str, secret: &str) -> Client {
    let mut client = node.dial();
    client.log_in("PLAIN", format!("\0{name}\0{secret}").as_bytes()).await;
    client.tune("/", 0).await;
    recv!(client, Connection, connection::OpenOk);
    client.open(1).await;
    client.declare("q", &[]).await;
    client.consume("q", &[]).await;
    client
}

#[tokio::test(start_paused = true)]
async fn a_deleted_key_closes_its_connection() {
    let (node, _dir) = start().await;
    let (id, secret) = node.session().create_access_key("ann".to_owned()).await.unwrap();
    let mut client = consumer(&node, &id, &secret).await;
    node.session().delete_access_key("ann".to_owned(), id).await.unwrap();
    client.expect_connection_close(320, "was deleted").await;
}

#[tokio::test(start_paused = true)]
async fn consumer_survives_token_expiry_only_after_update_secret() {
    let (node, _dir) = start().await;
    let mut expiring = consumer(&node, "", tokens::FIRST).await;
    let mut renewing = consumer(&node, "", tokens::FIRST).await;
    send!(renewing, Connection, connection::UpdateSecret, new_secret = tokens::SECOND.into());
    recv!(renewing, Connection, connection::UpdateSecretOk);
    tokio::time::sleep(Duration::from_secs(90)).await;
    expiring.expect_connection_close(320, "credential expired").await;
    renewing.publish("q", &["a"]).await;
    renewing.expect(&["a"]).await;
}

#[tokio::test(start_paused = true)]
async fn revoking_read_permission_requeues_unacked_messages() {
    let (node, _dir) = start().await;
    let session = node.session();
    let key = kontiki_broker::ParameterKey::new(kontiki_broker::Component::Permission, "/", "ann");
    let value = r#"{"configure":"","write":".*","read":""}"#.to_owned();
    session.set_parameter(kontiki_broker::Parameter { key, value }).await.unwrap();
    let mut client = consumer(&node, "", tokens::SECOND).await;
    client.publish("q", &["a"]).await;
    client.expect(&["a"]).await;
    let (name, roles) = ("ann".to_owned(), Some(Vec::new()));
    session.alter_user(UserChange { name, roles, ..UserChange::default() }).await.unwrap();
    client.expect_channel_close(403, "'q'").await;
    let receive = Receive { queue: "q".to_owned(), max: 1, ..Receive::default() };
    assert_eq!(session.receive(receive).await.unwrap()[0].failed, 0);
}
