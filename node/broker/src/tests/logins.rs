//! Authentication failures: which are transient and which are final.

use std::net::IpAddr;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use kontiki_access::{Authenticator, Credentials, NewUser};

use super::node::{TestNode, eventually, node, unjoined_node};
use crate::{Code, Kind};

const PASSWORD: &str = "correct horse";
const ANN: Credentials<'_> = Credentials::Password { name: "ann", password: PASSWORD };

pub(super) fn authenticator(node: &TestNode) -> Authenticator {
    let options = kontiki_access::Options { enabled: true, ..kontiki_access::Options::default() };
    Authenticator::new(node.broker.node(), options).expect("the options name no files")
}

/// A node that has not loaded its users yet must not report bad credentials, because clients would
/// not retry.
#[tokio::test(start_paused = true)]
async fn a_node_without_a_catalog_fails_logins_with_a_retryable_error() {
    let auth = authenticator(&unjoined_node().await);
    // Try more often than failed logins are allowed, to show that these attempts do not count as
    // failures.
    for _ in 0..9 {
        let error = auth.authenticate(ANN, None).await.expect_err("the node has no catalog");
        assert_eq!((error.kind, error.code), (Kind::Unavailable, Code::NOT_READY));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_catalog_denies_unknown_users() {
    let auth = authenticator(&node().await);
    let error = auth.authenticate(ANN, None).await.expect_err("the user does not exist");
    assert_eq!((error.kind, error.code), (Kind::Denied, Code::NOT_AUTHENTICATED));
}

async fn auth_with_ann(node: &TestNode) -> Authenticator {
    let (name, password) = ("ann".to_owned(), PASSWORD.to_owned());
    node.session.create_user(NewUser { name, password, ..NewUser::default() }).await.unwrap();
    authenticator(node)
}

#[tokio::test(start_paused = true)]
async fn password_guessing_is_throttled_despite_concurrency_and_cached_logins() {
    let node = node().await;
    let auth = auth_with_ann(&node).await;
    let [home, other] = [1, 2].map(|last| Some(IpAddr::from([127, 0, 0, last])));
    auth.authenticate(ANN, home).await.expect("the password is correct");
    let guess = Credentials::Password { name: "ann", password: "a guess" };
    let results = join_all((0..20).map(|_| auth.authenticate(guess, other))).await;
    assert!(results.into_iter().any(|result| result.unwrap_err().code == Code::THROTTLED));
    assert!(
        auth.authenticate_cached(ANN, other).is_none(),
        "a correct guess is throttled like a wrong one"
    );
    assert!(auth.authenticate_cached(ANN, home).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_deleted_user_loses_open_connections() {
    let node = node().await;
    let auth = auth_with_ann(&node).await;
    let ann = auth.authenticate(ANN, None).await.unwrap().client;
    let certified = auth.authenticate(Credentials::Certificate("bob"), None).await.unwrap().client;
    let deleted = async {
        node.session.delete_user("ann".to_owned()).await.unwrap();
        eventually("the deletion is applied", || auth.epoch() > 0).await;
    };
    tokio::select! {
        biased;
        () = auth.run() => panic!("the node stopped"),
        () = deleted => {}
    }
    assert_eq!(auth.renew(&ann).unwrap_err().code, Code::NOT_AUTHENTICATED);
    assert_eq!(ann.changed().now_or_never(), Some(()));
    assert!(auth.renew(&certified).is_ok(), "a certificate login needs no user row");
}

#[tokio::test(start_paused = true)]
async fn a_name_with_colons_logs_in_with_a_certificate_or_an_access_key() {
    let node = node().await;
    let (name, role) = ("spiffe://example.org/worker", "system:serviceaccounts:shop");
    node.session.create_role(role.to_owned()).await.unwrap();
    let user = NewUser { name: name.into(), roles: vec![role.into()], ..NewUser::default() };
    node.session.create_user(user).await.unwrap();
    let (id, secret) = node.session.create_access_key(name.to_owned()).await.unwrap();
    let auth = authenticator(&node);
    let key = Credentials::Password { name: &id, password: &secret };
    for credentials in [Credentials::Certificate(name), key] {
        let client = auth.authenticate(credentials, None).await.unwrap().client;
        assert_eq!(client.principal().name(), name);
        assert_eq!(client.listed_roles(), [role]);
    }
}
