//! Tests of the APIs for SCRAM credentials.

use std::num::NonZeroU32;

use bytes::Bytes;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
use ring::pbkdf2;

use super::logins::{handshake, log_in_as, proof, start_with_auth, step};
use super::node::{Client, TestNode};
use crate::groups::text;

const SHA_256: i8 = 1;
const SHA_512: i8 = 2;

/// Returns a credential. Its salt is always the same, as with some operators.
fn credential(user: &str, mechanism: i8, password: &str) -> ScramCredentialUpsertion {
    let (algorithm, mut salted) = match mechanism {
        SHA_256 => (pbkdf2::PBKDF2_HMAC_SHA256, vec![0; 32]),
        _ => (pbkdf2::PBKDF2_HMAC_SHA512, vec![0; 64]),
    };
    let rounds = NonZeroU32::new(4_097).unwrap();
    pbkdf2::derive(algorithm, rounds, b"salt", password.as_bytes(), &mut salted);
    ScramCredentialUpsertion::default()
        .with_name(text(user))
        .with_mechanism(mechanism)
        .with_iterations(4_097)
        .with_salt(Bytes::from_static(b"salt"))
        .with_salted_password(salted.into())
}

async fn upsert(client: &mut Client, credentials: Vec<ScramCredentialUpsertion>) -> i16 {
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(credentials);
    client.call(0, &request).await.results[0].error_code
}

async fn delete(client: &mut Client, mechanism: i8) -> i16 {
    let deletion =
        ScramCredentialDeletion::default().with_name(text("ann")).with_mechanism(mechanism);
    let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
    client.call(0, &request).await.results[0].error_code
}

/// Returns the mechanism and iteration count of each credential of `ann`, or the error code.
async fn describe(client: &mut Client) -> Result<Vec<(i8, i32)>, i16> {
    let users = Some(vec![UserName::default().with_name(text("ann"))]);
    let request = DescribeUserScramCredentialsRequest::default().with_users(users);
    let response = client.call(0, &request).await;
    let result = response.results.first().ok_or(response.error_code)?;
    let found = result.credential_infos.iter().map(|one| (one.mechanism, one.iterations));
    if result.error_code == 0 { Ok(found.collect()) } else { Err(result.error_code) }
}

/// Logs in as `ann` with SCRAM-SHA-256. Returns the connection if that succeeds.
async fn log_in(node: &TestNode, password: &str) -> Option<Client> {
    let mut client = node.connect().await;
    assert_eq!(handshake(&mut client, "SCRAM-SHA-256").await, 0);
    let first = step(&mut client, "n,,n=ann,r=abc").await;
    let (last, _) = proof(password, "n=ann,r=abc", std::str::from_utf8(&first.auth_bytes).unwrap());
    (step(&mut client, last).await.error_code == 0).then_some(client)
}

#[tokio::test]
async fn credentials_are_set_and_deleted_for_each_mechanism() {
    let (node, _directory) = start_with_auth().await;
    let mut root = log_in_as(&node, "root").await;
    assert_eq!(upsert(&mut root, vec![credential("ann", SHA_512, "correct horse")]).await, 0);
    assert_eq!(describe(&mut root).await, Ok(vec![(SHA_512, 4_097)]));
    assert!(log_in(&node, "correct horse").await.is_none(), "the other mechanism is not set");
    log_in_as(&node, "ann").await;

    assert_eq!(upsert(&mut root, vec![credential("ann", SHA_256, "first")]).await, 0);
    assert_eq!(describe(&mut root).await, Ok(vec![(SHA_256, 4_097), (SHA_512, 4_097)]));
    let mut ann = log_in(&node, "first").await.expect("the password is set");
    assert_eq!(describe(&mut ann).await, Err(31));
    assert_eq!(upsert(&mut ann, vec![credential("ann", SHA_256, "second")]).await, 31);
    assert_eq!(upsert(&mut root, vec![credential("ann", SHA_256, "second")]).await, 0);
    assert!(ann.read().await.is_none(), "a new password ends the login");
    assert!(log_in(&node, "second").await.is_some());

    for (mechanism, code) in [(SHA_256, 0), (SHA_256, 91), (SHA_512, 0)] {
        assert_eq!(delete(&mut root, mechanism).await, code);
        assert!(log_in(&node, "second").await.is_none());
    }
    assert_eq!(describe(&mut root).await, Err(91));
    assert!(node.session().list_users("", 0).unwrap().0.is_empty());
}

#[tokio::test]
async fn a_credential_replaces_a_whole_password_and_keeps_the_user() {
    let (node, _directory) = start_with_auth().await;
    let mut root = log_in_as(&node, "root").await;
    node.create_user("ann", "battery staple", &["reader"]).await;
    assert_eq!(describe(&mut root).await, Ok(vec![(SHA_256, 4_096), (SHA_512, 4_096)]));
    assert_eq!(upsert(&mut root, vec![credential("ann", SHA_512, "correct horse")]).await, 0);
    assert!(log_in(&node, "battery staple").await.is_none());
    assert_eq!(delete(&mut root, SHA_512).await, 0);
    let (users, _) = node.session().list_users("", 0).unwrap();
    assert!(users[0].password.is_none() && users[0].roles == ["reader"], "{users:?}");
}

#[tokio::test]
async fn unacceptable_credentials_are_refused() {
    let (node, _directory) = start_with_auth().await;
    let mut root = log_in_as(&node, "root").await;
    let valid = credential("ann", SHA_256, "correct horse");
    for (credentials, code) in [
        (vec![valid.clone().with_iterations(4_095)], 93),
        (vec![valid.clone().with_iterations(16_385)], 93),
        (vec![valid.clone().with_salt(Bytes::new())], 93),
        (vec![valid.clone().with_salted_password(Bytes::new())], 93),
        (vec![valid.clone().with_name(text(""))], 93),
        (vec![valid.clone().with_name(text("root"))], 93),
        (vec![valid.clone().with_mechanism(3)], 33),
        (vec![valid.clone(), valid], 92),
    ] {
        assert_eq!(upsert(&mut root, credentials).await, code);
    }
    assert_eq!(describe(&mut root).await, Err(91));
}

#[tokio::test]
async fn a_salted_password_may_have_any_length() {
    let (node, _directory) = start_with_auth().await;
    let mut root = log_in_as(&node, "root").await;
    let short = credential("ann", SHA_256, "").with_salted_password(Bytes::from_static(b"short"));
    assert_eq!(upsert(&mut root, vec![short]).await, 0);
}
