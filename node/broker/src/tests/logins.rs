//! Who is refused, and when that is sure.

use kontiki_access::{Credentials, Door};

use super::node::{TestNode, newcomer, node};
use crate::{Code, Kind};

const ANN: Credentials<'_> = Credentials::Password { name: "ann", password: "secret" };

pub(super) fn door(node: &TestNode) -> Door {
    let options = kontiki_access::Options { enabled: true, ..kontiki_access::Options::default() };
    Door::new(node.server.node(), options).expect("there are no files")
}

/// Clients give up when they are told that there is no such user.
#[tokio::test]
async fn a_node_refuses_nobody_whom_it_may_not_know_yet() {
    let door = door(&newcomer().await);
    // More often than wrong passwords are taken.
    for _ in 0..9 {
        let refused = door.enter(ANN, None).await.expect_err("nobody is known");
        assert_eq!((refused.kind, refused.code), (Kind::Unavailable, Code::NOT_READY));
    }
}

#[tokio::test]
async fn a_node_that_knows_its_cluster_is_sure() {
    let door = door(&node().await);
    let refused = door.enter(ANN, None).await.expect_err("there is no such user");
    assert_eq!((refused.kind, refused.code), (Kind::Denied, Code::NOT_AUTHENTICATED));
}
