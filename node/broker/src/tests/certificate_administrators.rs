//! The setting `access.certificate_administrators`.

use kontiki_access::{Authenticator, Credentials, NewUser, Options};

use super::node::{TestNode, node};
use super::routes::rule;
use crate::{Code, testing};

fn authenticator(node: &TestNode, certificate_administrators: bool) -> Authenticator {
    let directory = tempfile::tempdir().unwrap();
    let options = Options { certificate_administrators, ..testing::root_access(directory.path()) };
    Authenticator::new(node.broker.node(), options).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_certificate_is_refused_for_every_kind_of_administrator() {
    let node = node().await;
    let (name, roles) = ("bob".to_owned(), vec!["administrator".to_owned()]);
    node.session.create_user(NewUser { name, roles, ..NewUser::default() }).await.unwrap();
    node.session.add_rule(rule("allow alter access *")).await.unwrap();
    let (allowing, refusing) = (authenticator(&node, true), authenticator(&node, false));
    for name in ["root", "bob", "ann"] {
        let certificate = Credentials::Certificate(name);
        allowing.authenticate(certificate, None).await.expect(name);
        let error = refusing.authenticate(certificate, None).await.expect_err(name);
        assert_eq!(error.code, Code::NOT_AUTHENTICATED);
        assert!(error.detail.contains("access.certificate_administrators"), "{error}");
    }
    let password = Credentials::Password { name: "root", password: "correct horse" };
    refusing.authenticate(password, None).await.expect("passwords are not affected");
    refusing.authenticate(Credentials::Certificate("eve"), None).await.expect("an ordinary user");
}
