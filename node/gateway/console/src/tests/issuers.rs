//! Tests of fetched keys and of the rights of tokens, against issuers on the loopback interface.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use kontiki_broker::access::{
    Credentials, IssuerOptions, Kind, Options as AccessOptions, Origin, ResourceNames, Right,
    Rights, Rule, RuleSubject, feed_may_read,
};
use kontiki_broker::testing::{self, AuditFile};
use kontiki_broker::{Client, Component, Error, Kind as ErrorKind, Parameter, ParameterKey};
use parking_lot::Mutex;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::node::{TestNode, node};
use super::*;
use crate::{KeyFetcher, Options};

/// An issuer that answers every request with its configuration and one key, or with an error.
#[derive(Clone)]
struct Issuer {
    url: String,
    key: Arc<Mutex<Option<u8>>>,
    requests: Arc<Mutex<Vec<String>>>,
}

fn pair(key: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[key; 32]).expect("a seed")
}

fn jwk(key: u8) -> Value {
    let x = BASE64.encode(pair(key).public_key());
    json!({ "kty": "OKP", "crv": "Ed25519", "kid": key.to_string(), "x": x })
}

impl Issuer {
    async fn start(key: u8) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let issuer = Self { url, key: Arc::new(Mutex::new(Some(key))), requests: Arc::default() };
        tokio::spawn(issuer.clone().serve(listener));
        issuer
    }

    async fn serve(self, listener: TcpListener) -> std::io::Result<()> {
        loop {
            let ((mut stream, _), mut head) = (listener.accept().await?, String::new());
            while !head.ends_with("\r\n\r\n") {
                head.push(stream.read_u8().await?.into());
            }
            self.requests.lock().push(head);
            let key = *self.key.lock();
            let body = json!({ "issuer": self.url, "jwks_uri": self.url, "keys": [key.map(jwk)] });
            let status = if key.is_some() { "200 OK" } else { "503 Unavailable" };
            stream.write_all(format!("HTTP/1.1 {status}\r\n\r\n{body}").as_bytes()).await?;
        }
    }

    fn options(&self, base: AccessOptions) -> AccessOptions {
        let (token_issuer, token_audience) = (Some(self.url.clone()), Some("kontiki".into()));
        AccessOptions { enabled: true, token_issuer, token_audience, ..base }
    }

    async fn log_in(&self, node: &TestNode, key: u8, mut claims: Value) -> Result<Client, Error> {
        (claims["iss"], claims["aud"]) = (json!(self.url), json!("kontiki"));
        claims["exp"] = json!(1_800_000_000);
        let header = json!({ "alg": "EdDSA", "kid": key.to_string() });
        let signed = [header, claims].map(|it| BASE64.encode(it.to_string())).join(".");
        let token = format!("{signed}.{}", BASE64.encode(pair(key).sign(signed.as_bytes())));
        let login = node.broker.authenticator().authenticate(Credentials::Token(&token), None);
        login.await.map(|it| it.client)
    }
}

async fn start(access: AccessOptions) -> TestNode {
    start_in(access, tempfile::tempdir().expect("a directory").into()).await
}

async fn start_in(access: AccessOptions, dir: Arc<tempfile::TempDir>) -> TestNode {
    let fetcher = KeyFetcher::new(&Options::default(), &access).expect("the settings are valid");
    let node = node(access).await;
    let run = fetcher.run(node.broker.authenticator().clone(), dir.path().to_owned());
    tokio::spawn(async move { (run.await, dir) });
    node
}

async fn until(mut is_met: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !is_met().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), wait).await.expect("the condition is met");
}

fn ann() -> Value {
    json!({ "sub": "ann" })
}

#[tokio::test]
async fn keys_follow_a_rotation_and_outlast_an_outage() {
    let (issuer, mut audit) = (Issuer::start(1).await, AuditFile::default());
    let node = start(issuer.options(audit.options())).await;
    let first = issuer.log_in(&node, 1, ann()).await.unwrap();
    *issuer.key.lock() = Some(2);
    issuer.log_in(&node, 2, ann()).await.expect("a login waits for the next fetch");
    assert!(!first.is_current(), "the withdrawn key ends its logins");
    let entries = audit.take(&node.broker);
    assert_eq!(entries.iter().filter(|it| it.contains("change_keys")).count(), 2, "{entries:?}");

    *issuer.key.lock() = None;
    let error = async || issuer.log_in(&node, 3, ann()).await.unwrap_err().kind;
    until(async || error().await == ErrorKind::Unavailable).await;
    let is_reported = || node.broker.warning().is_some_and(|it| it.contains("status 503"));
    until(async || is_reported()).await;
    issuer.log_in(&node, 2, json!({ "sub": "bob" })).await.unwrap();
    *issuer.key.lock() = Some(2);
    until(async || !is_reported()).await;
    assert_eq!(error().await, ErrorKind::Denied);
}

#[tokio::test]
async fn a_key_file_is_the_only_source_of_keys() {
    let (issuer, dir) = (Issuer::start(1).await, tempfile::tempdir().unwrap());
    let file = dir.path().join("jwks");
    std::fs::write(&file, json!({ "keys": [jwk(2)] }).to_string()).unwrap();
    let access = AccessOptions { jwks_file: Some(file), ..AccessOptions::default() };
    let node = start(issuer.options(access)).await;
    issuer.log_in(&node, 2, ann()).await.unwrap();
    assert_eq!(issuer.log_in(&node, 1, ann()).await.unwrap_err().kind, ErrorKind::Denied);
    assert!(issuer.requests.lock().is_empty());
}

#[tokio::test]
async fn a_further_issuer_has_its_own_keys_names_and_roles() {
    let (people, pods) = (Issuer::start(1).await, Issuer::start(2).await);
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("token"), "secret\n").unwrap();
    let further = IssuerOptions {
        issuer: Some(pods.url.clone()),
        audience: Some("kontiki".into()),
        roles_claims: vec!["roles".into()],
        jwks_uri: Some(format!("{}/jwks", pods.url)),
        bearer_token_file: Some(dir.path().join("token")),
        ..IssuerOptions::default()
    };
    let issuers = [("pods".to_owned(), further)].into();
    let node = start(people.options(AccessOptions { issuers, ..AccessOptions::default() })).await;
    node.session().create_role("pods:shop".into()).await.unwrap();
    let claims = json!({ "sub": "ann", "roles": ["administrator", "shop"] });
    let pod = pods.log_in(&node, 2, claims.clone()).await.unwrap();
    assert_eq!(pod.principal().name(), "pods:ann");
    assert_eq!(pod.roles(), ["pods:shop"]);
    assert!(people.log_in(&node, 1, claims).await.unwrap().may_do_everything());
    let person = json!({ "sub": "bob", "roles": ["pods:shop"] });
    assert_eq!(people.log_in(&node, 1, person).await.unwrap().roles(), ["(deny only) pods:shop"]);
    assert!(people.log_in(&node, 2, ann()).await.is_err());
    assert!(pods.log_in(&node, 1, ann()).await.is_err());
    let error = people.log_in(&node, 1, json!({ "sub": "pods:ann" })).await.unwrap_err();
    assert!(error.detail.contains("access.issuers.pods"), "{error}");
    let request = pods.requests.lock()[0].clone();
    assert!(request.starts_with("GET /jwks") && request.contains("Bearer secret\r"), "{request}");
    assert!(!people.requests.lock().concat().contains("secret"));
}

#[tokio::test]
async fn a_token_gets_no_rights_of_a_password_and_escapes_no_deny_rule() {
    let (issuer, dir) = (Issuer::start(1).await, tempfile::tempdir().unwrap());
    let node = start(issuer.options(testing::root_access(dir.path()))).await;
    node.session().create_role("temps".into()).await.unwrap();
    node.create_user("boss", "correct horse", &["administrator"]).await;
    node.create_user("temp", "correct horse", &["temps"]).await;
    node.create_user("ann", "", &["administrator"]).await;
    node.create_user("job", "", &["administrator"]).await;
    node.session().set_user_origin("job".into(), Origin::Local).await.unwrap();
    let temps = || RuleSubject::Role("temps".into());
    for (subject, allow, topic) in
        [(RuleSubject::AllUsers, true, "pay"), (temps(), false, "payroll"), (temps(), true, "own")]
    {
        let (rights, names) = (Rights::of(&[Right::Read]), ResourceNames::Prefix(topic.into()));
        let rule = Rule { subject, allow, rights, kind: Some(Kind::Topic), names };
        node.session().add_rule(rule).await.unwrap();
    }
    let value = json!({ "configure": ".*", "write": ".*", "read": ".*" }).to_string();
    let key = ParameterKey::new(Component::Permission, "/", "boss");
    node.session().set_parameter(Parameter { key, value }).await.unwrap();
    for (claims, expected) in [
        (ann(), [true, true, true]),
        (json!({ "sub": "root" }), [true, true, false]),
        (json!({ "sub": "boss" }), [true, true, false]),
        (json!({ "sub": "job" }), [true, true, false]),
        (json!({ "sub": "temp" }), [true, false, false]),
        (json!({ "sub": "bob", "roles": ["temps"] }), [true, false, true]),
        (json!({ "sub": "bob", "_claim_names": { "roles": "a" } }), [true, false, false]),
    ] {
        let client = issuer.log_in(&node, 1, claims.clone()).await.unwrap().refreshed().unwrap();
        let may_read = |topic| client.allowed(Right::Read, Kind::Topic, topic);
        assert_eq!(["payments", "payroll", "own"].map(may_read), expected, "{claims}");
        assert_eq!(client.allowed(Right::Read, Kind::Queue, "jobs"), claims == ann(), "{claims}");
        let owner = client.feed_owner().unwrap();
        let access = node.session().read_definitions(|it| Arc::clone(it.access())).await.unwrap();
        let copies = ["payments", "payroll", "own"].map(|it| feed_may_read(&access, &owner, it));
        // Only a role of bob's token allows the last topic.
        let expected = [expected[0], expected[1], claims == ann()];
        assert_eq!(copies, expected, "the feed of {claims}");
    }
}

#[tokio::test]
async fn only_a_scope_is_a_list_of_words_and_no_string_escapes_a_deny_rule() {
    let (issuer, token_additional_roles_claims) = (Issuer::start(1).await, vec!["scope".into()]);
    let base = AccessOptions { token_additional_roles_claims, ..AccessOptions::default() };
    let node = start(issuer.options(base)).await;
    let role = |name: &str| RuleSubject::Role(name.into());
    for name in ["External Staff", "temps"] {
        node.session().create_role(name.into()).await.unwrap();
    }
    for (subject, allow, topic) in [
        (RuleSubject::AllUsers, true, "pay"),
        (role("External Staff"), false, "pay"),
        (role("External Staff"), true, "own"),
        (role("temps"), false, "pay"),
    ] {
        let (rights, names) = (Rights::of(&[Right::Read]), ResourceNames::Exact(topic.into()));
        let rule = Rule { subject, allow, rights, kind: Some(Kind::Topic), names };
        node.session().add_rule(rule).await.unwrap();
    }
    for (claim, text, expected) in [
        ("roles", "External Staff", [false, true]),
        ("roles", "Wiki administrator", [true, false]),
        ("roles", "Wiki temps", [false, false]),
        ("scope", "External Staff", [false, false]),
        ("scope", "openid administrator", [true, true]),
    ] {
        let claims = json!({ "sub": "bob", "roles": [], claim: text });
        let client = issuer.log_in(&node, 1, claims).await.unwrap().refreshed().unwrap();
        let reads = ["pay", "own"].map(|topic| client.allowed(Right::Read, Kind::Topic, topic));
        assert_eq!(reads, expected, "{claim} {text}");
    }
}

#[tokio::test]
async fn a_node_that_restarts_during_an_outage_uses_its_cached_keys() {
    let (issuer, dir) = (Issuer::start(1).await, Arc::new(tempfile::tempdir().unwrap()));
    let access = issuer.options(AccessOptions::default());
    let _first = start_in(access.clone(), Arc::clone(&dir)).await;
    until(async || dir.path().join("issuer-keys.json").exists()).await;
    *issuer.key.lock() = None;
    let (restarted, empty) = (start_in(access.clone(), dir).await, start(access).await);
    issuer.log_in(&restarted, 1, ann()).await.unwrap();
    assert!(restarted.broker.authenticator().keyless_issuers().is_empty());
    assert_eq!(issuer.log_in(&empty, 1, ann()).await.unwrap_err().kind, ErrorKind::Unavailable);
    assert_eq!(empty.broker.authenticator().keyless_issuers(), [issuer.url]);
}

#[tokio::test]
async fn requests_to_the_issuer_use_its_proxy() {
    let proxy = Issuer::start(1).await;
    *proxy.key.lock() = None;
    let mut access = proxy.options(AccessOptions::default());
    access.token_issuer = Some(proxy.url.replace("http:", "https:"));
    access.token_proxy = Some(proxy.url.clone());
    let node = start(access).await;
    until(async || !node.broker.authenticator().key_failures().is_empty()).await;
    assert!(proxy.requests.lock()[0].starts_with("CONNECT 127.0.0.1:"));
}

#[tokio::test]
async fn the_feed_of_a_token_loses_the_roles_of_a_user_that_becomes_local() {
    let issuer = Issuer::start(1).await;
    let node = start(issuer.options(AccessOptions::default())).await;
    node.create_user("ann", "", &["administrator"]).await;
    let client = issuer.log_in(&node, 1, ann()).await.unwrap();
    let owner = client.feed_owner().unwrap();
    for (origin, expected) in [(Origin::External, true), (Origin::Local, false)] {
        node.session().set_user_origin("ann".into(), origin).await.unwrap();
        let access = node.session().read_definitions(|it| Arc::clone(it.access())).await.unwrap();
        assert_eq!(feed_may_read(&access, &owner, "pay"), expected);
    }
}
