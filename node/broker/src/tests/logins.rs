//! Authentication failures: which are transient and which are final.

use std::net::IpAddr;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use kontiki_access::{Credentials, Door, NewUser};

use super::node::{TestNode, eventually, newcomer, node};
use crate::{Code, Kind};

const PASSWORD: &str = "correct horse";
const ANN: Credentials<'_> = Credentials::Password { name: "ann", password: PASSWORD };

pub(super) fn door(node: &TestNode) -> Door {
    let options = kontiki_access::Options { enabled: true, ..kontiki_access::Options::default() };
    Door::new(node.server.node(), options).expect("the options name no files")
}

/// Clients do not retry after an authentication failure, so it must not be reported too early.
#[tokio::test(start_paused = true)]
async fn a_node_refuses_nobody_whom_it_may_not_know_yet() {
    let door = door(&newcomer().await);
    // More attempts than the limit on failed logins.
    for _ in 0..9 {
        let refused = door.enter(ANN, None).await.expect_err("the node has no catalog");
        assert_eq!((refused.kind, refused.code), (Kind::Unavailable, Code::NOT_READY));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_knows_its_cluster_is_sure() {
    let door = door(&node().await);
    let refused = door.enter(ANN, None).await.expect_err("the user does not exist");
    assert_eq!((refused.kind, refused.code), (Kind::Denied, Code::NOT_AUTHENTICATED));
}

async fn door_with_ann(node: &TestNode) -> Door {
    let (name, password) = ("ann".to_owned(), PASSWORD.to_owned());
    node.broker.create_user(NewUser { name, password, ..NewUser::default() }).await.unwrap();
    door(node)
}

#[tokio::test(start_paused = true)]
async fn neither_haste_nor_the_login_of_its_owner_helps_to_guess_a_password() {
    let node = node().await;
    let door = door_with_ann(&node).await;
    let [hers, other] = [1, 2].map(|last| Some(IpAddr::from([127, 0, 0, last])));
    door.enter(ANN, hers).await.expect("the password is correct");
    let guess = Credentials::Password { name: "ann", password: "a guess" };
    let answers = join_all((0..20).map(|_| door.enter(guess, other))).await;
    assert!(answers.into_iter().any(|answer| answer.unwrap_err().code == Code::THROTTLED));
    assert!(door.recall(ANN, other).is_none(), "a correct guess is throttled like a wrong one");
    assert!(door.recall(ANN, hers).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_deleted_user_loses_open_connections() {
    let node = node().await;
    let door = door_with_ann(&node).await;
    let ann = door.enter(ANN, None).await.unwrap().client;
    let certified = door.enter(Credentials::Certificate("bob"), None).await.unwrap().client;
    let deleted = async {
        node.broker.delete_user("ann".to_owned()).await.unwrap();
        eventually("the deletion is applied", || door.epoch() > 0).await;
    };
    tokio::select! {
        biased;
        () = door.run() => panic!("the node stopped"),
        () = deleted => {}
    }
    assert_eq!(door.renew(&ann).unwrap_err().code, Code::NOT_AUTHENTICATED);
    assert_eq!(ann.changed().now_or_never(), Some(()));
    assert!(door.renew(&certified).is_ok(), "a certificate login needs no user row");
}
