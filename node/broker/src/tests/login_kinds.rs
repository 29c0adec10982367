//! A name alone grants nothing: the users that each kind of login reaches.

use kontiki_access::{
    Authenticator, Credentials, Kind, LoginKind, NewUser, Origin, Right, Rule, RuleSubject,
    feed_may_read,
};
use kontiki_state::catalog::{AlterUser, Command};

use super::node::{TestNode, node};
use super::routes::rule;
use crate::{Code, testing};

const PASSWORD: &str = "correct horse";

/// Returns an authenticator without cached logins, whose file has the administrator `root`.
fn authenticator(node: &TestNode) -> Authenticator {
    let directory = tempfile::tempdir().unwrap();
    Authenticator::new(node.broker.node(), testing::root_access(directory.path())).unwrap()
}

fn user(name: &str, password: &str, roles: &[&str]) -> NewUser {
    let roles = roles.iter().map(|role| (*role).to_owned()).collect();
    NewUser { name: name.into(), password: password.into(), roles, quota: None }
}

fn rule_for(user: &str, text: &str) -> Rule {
    Rule { subject: RuleSubject::User(user.to_owned()), ..rule(text) }
}

fn token() -> LoginKind {
    LoginKind::Token { roles: Vec::new() }
}

/// Returns the topics `a`, `b` and `c` that a login may read, and checks that its feed agrees.
async fn readable(node: &TestNode, name: &str, kind: LoginKind) -> String {
    let Ok(client) = authenticator(node).client_of(name, kind) else { return "refused".into() };
    let access = node.session.read_definitions(|it| it.access().clone()).await.unwrap();
    let may_read = |topic: &&str| {
        let is_allowed = client.allowed(Right::Read, Kind::Topic, topic);
        assert_eq!(feed_may_read(&access, &client.feed_owner().unwrap(), topic), is_allowed);
        is_allowed
    };
    ["a", "b", "c"].into_iter().filter(may_read).collect()
}

#[tokio::test(start_paused = true)]
async fn a_token_or_certificate_reaches_only_the_users_that_are_meant_for_it() {
    let node = node().await;
    for (name, password) in [("pay", PASSWORD), ("job", ""), ("ann", "")] {
        node.session.create_user(user(name, password, &[])).await.unwrap();
    }
    node.session.set_user_origin("job".into(), Origin::Local).await.unwrap();
    let names = ["pay", "job", "ann", "unstored", "root"];
    for name in names {
        node.session.add_rule(rule_for(name, "allow read topic a")).await.unwrap();
    }
    let all = async |kind: LoginKind| {
        let mut found = Vec::new();
        for name in names {
            found.push(readable(&node, name, kind.clone()).await);
        }
        found
    };
    assert_eq!(all(token()).await, ["", "", "a", "a", ""]);
    assert_eq!(all(LoginKind::Certificate).await, ["refused", "a", "a", "a", "refused"]);

    for name in names {
        let own = format!("CN={name}");
        node.session.add_rule(rule_for(&own, "allow read topic b")).await.unwrap();
        node.session.add_rule(rule_for(&own, "allow read topic c")).await.unwrap();
        node.session.add_rule(rule_for(name, "deny read topic c")).await.unwrap();
        assert_eq!(readable(&node, &own, token()).await, "");
        assert_eq!(readable(&node, &own, LoginKind::Certificate).await, "refused");
    }
    assert_eq!(all(LoginKind::Certificate).await, ["b", "ab", "ab", "ab", "b"]);
    assert_eq!(all(token()).await, ["", "", "a", "a", ""]);
    assert_eq!(readable(&node, "pay", LoginKind::Password).await, "a");

    let owner = authenticator(&node).client_of("pay", LoginKind::Certificate).unwrap().feed_owner();
    node.session.delete_user("pay".into()).await.unwrap();
    let access = node.session.read_definitions(|it| it.access().clone()).await.unwrap();
    assert!(feed_may_read(&access, &owner.unwrap(), "b"), "that user was somebody else");

    node.session.doubt_user("ann".into()).await.unwrap();
    assert_eq!(readable(&node, "ann", LoginKind::Certificate).await, "b");
}

#[tokio::test(start_paused = true)]
async fn no_token_reaches_a_user_that_has_or_had_an_access_key() {
    let node = node().await;
    node.session.create_user(user("ann", "", &[])).await.unwrap();
    node.session.add_rule(rule("allow read topic a")).await.unwrap();
    assert_eq!(readable(&node, "ann", token()).await, "a");
    let (id, _) = node.session.create_access_key("ann".into()).await.unwrap();
    assert_eq!(readable(&node, "ann", token()).await, "");
    assert_eq!(readable(&node, "ann", LoginKind::Certificate).await, "a");
    let error = node.session.set_user_origin("ann".into(), Origin::External).await.unwrap_err();
    assert!(error.detail.contains("access key"), "{error}");
    node.session.delete_access_key("ann".into(), id).await.unwrap();
    assert_eq!(readable(&node, "ann", token()).await, "");
    node.session.set_user_origin("ann".into(), Origin::External).await.unwrap();
    assert_eq!(readable(&node, "ann", token()).await, "a");

    // Earlier releases added a key without changing the origin.
    let add_key = Some(("Kold".to_owned(), "secret".to_owned()));
    let alter = AlterUser { name: "ann".into(), add_key, ..AlterUser::default() };
    let shards = node.broker.node();
    shards.call_catalog(Command::AlterUser(alter), shards.default_deadline()).await.unwrap();
    assert_eq!(readable(&node, "ann", token()).await, "");
    node.session.delete_access_key("ann".into(), "Kold".into()).await.unwrap();
    assert_eq!(readable(&node, "ann", token()).await, "");
}

#[tokio::test(start_paused = true)]
async fn a_certificate_administers_only_through_its_own_user() {
    let node = node().await;
    node.session.create_user(user("bob", "", &["administrator"])).await.unwrap();
    node.session.add_rule(rule("allow alter access *")).await.unwrap();
    for name in ["root", "bob", "ann"] {
        let log_in =
            async || authenticator(&node).authenticate(Credentials::Certificate(name), None).await;
        let (error, own) = (log_in().await.expect_err(name), format!("CN={name}"));
        assert_eq!(error.code, Code::NOT_AUTHENTICATED);
        assert!(error.detail.contains(&format!("user create \"{own}\"")), "{error}");
        node.session.create_user(user(&own, PASSWORD, &[])).await.expect_err("it has no password");
        node.session.create_user(user(&own, "", &["reader"])).await.unwrap();
        assert!(!log_in().await.unwrap().client.allowed(Right::Alter, Kind::Access, ""));
        node.session.add_rule(rule_for(&own, "allow alter access *")).await.unwrap();
        let client = log_in().await.unwrap().client;
        assert!(client.allowed(Right::Alter, Kind::Access, ""));
        client.may_create_credentials(&own).expect_err("a key would outlast the certificate");
    }
}

#[tokio::test(start_paused = true)]
async fn the_name_of_an_administrator_of_the_file_grants_nothing() {
    let node = node().await;
    let error = authenticator(&node).create_user(user("root", "", &[])).await.unwrap_err();
    assert!(error.detail.contains("access.administrator_file"), "{error}");
    // This node's own authenticator has no file, like a node before the name was added to it.
    node.session.create_user(user("root", "", &[])).await.unwrap();
    let (id, secret) = node.session.create_access_key("root".into()).await.unwrap();
    let key = Credentials::Password { name: &id, password: &secret };
    let client = authenticator(&node).authenticate(key, None).await.unwrap().client;
    assert!(!client.allowed(Right::Read, Kind::Topic, "a"));
}

#[tokio::test(start_paused = true)]
async fn deleting_a_user_deletes_its_allow_rules_and_keeps_its_deny_rules() {
    let node = node().await;
    node.session.add_rule(rule("allow read topic a")).await.unwrap();
    node.session.delete_user("ann".into()).await.expect_err("there is no such user");
    assert_eq!(readable(&node, "ann", token()).await, "a");
    node.session.create_user(user("ann", PASSWORD, &[])).await.unwrap();
    for number in 0..150 {
        node.session.add_rule(rule(&format!("allow read queue q{number}"))).await.unwrap();
    }
    let kept = [rule("deny read topic b"), rule_for("bob", "allow read topic a")];
    for rule in &kept {
        node.session.add_rule(rule.clone()).await.unwrap();
    }
    node.session.delete_user("ann".into()).await.unwrap();
    let rules = node.session.list_rules().unwrap();
    assert_eq!(Vec::from_iter(rules.iter().map(|row| row.rule.clone())), kept);
}

#[tokio::test(start_paused = true)]
async fn a_user_is_not_deleted_while_a_policy_allows_it() {
    let node = node().await;
    for (name, effect) in [("ann", "Allow"), ("bob", "Deny")] {
        let policy = format!(
            r#"{{"Statement": {{"Effect": "{effect}", "Action": "sqs:SendMessage",
                "Principal": {{"AWS": "arn:aws:iam::000000000000:user/{name}"}}}}}}"#
        );
        node.create_queue(&format!("for-{name}"), &[("label.sqs.Policy", &policy)]).await;
        node.session.create_user(user(name, PASSWORD, &[])).await.unwrap();
    }
    let error = node.session.delete_user("ann".into()).await.unwrap_err();
    assert!(error.detail.contains("policy of \"for-ann\""), "{error}");
    node.session.delete_user("bob".into()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn names_and_rules_that_would_have_no_effect_are_refused() {
    let node = node().await;
    node.session.create_user(user("carl ", "", &[])).await.expect_err("a trailing space");
    node.session.create_role(" crew".into()).await.expect_err("a leading space");
    for rule in [rule_for("bob ", "deny read topic a"), rule("allow describe cluster one")] {
        let error = node.session.add_rule(rule).await.unwrap_err();
        assert_eq!(error.kind, crate::Kind::Invalid, "{error}");
    }
}
