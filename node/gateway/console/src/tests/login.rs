//! Tests of single sign-on as a public client, against a provider whose responses the test chooses.
//! `web/tests/login.test.js` has a real provider and a browser.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use kontiki_broker::access::Options as AccessOptions;
use kontiki_broker::testing::tokens;
use parking_lot::Mutex;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::node::{TestNode, node_with};
use super::*;
use crate::Options;

const HOME: &str = "http://localhost/kontiki/";

struct Fixture {
    node: TestNode,
    key: Ed25519KeyPair,
    /// The provider's response to every request: its configuration, and the tokens.
    document: Arc<Mutex<Value>>,
    _dir: tempfile::TempDir,
}

fn options() -> Options {
    Options { url: Some(HOME.into()), oidc_client_id: Some("kontiki".into()), ..Options::default() }
}

async fn provide(listener: TcpListener, document: Arc<Mutex<Value>>) -> std::io::Result<()> {
    loop {
        let (mut stream, _) = listener.accept().await?;
        stream.read_u8().await?;
        let body = document.lock().to_string();
        let head =
            format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await?;
        stream.read_to_end(&mut Vec::new()).await?;
    }
}

fn values<'a>(head: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    head.lines()
        .filter_map(move |line| line.strip_prefix(name)?.strip_prefix(": ")?.split(';').next())
}

/// Returns the header that sends the cookies of a response.
fn cookies(head: &str) -> String {
    format!("Cookie: {}\r\n", values(head, "set-cookie").collect::<Vec<_>>().join("; "))
}

impl Fixture {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let document =
            json!({ "issuer": url, "authorization_endpoint": url, "token_endpoint": url });
        let document = Arc::new(Mutex::new(document));
        tokio::spawn(provide(listener, Arc::clone(&document)));
        let dir = tempfile::tempdir().expect("a directory");
        let access = AccessOptions { token_issuer: Some(url), ..tokens::options(dir.path()) };
        let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("a seed");
        let jwk = json!({ "kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(key.public_key()) });
        std::fs::write(dir.path().join("jwks"), json!({ "keys": [jwk] }).to_string())
            .expect("written");
        Self { node: node_with(access, options()).await, key, document, _dir: dir }
    }

    /// Logs in with an ID token in which one claim is set. Returns the callback's response.
    async fn log_in(&self, page: &str, claim: &str, value: Value) -> (String, String) {
        let (head, _) = get(self.node.address, &format!("/auth/login?page={page}"), "").await;
        self.finish(&head, &cookies(&head), claim, value).await
    }

    /// Finishes the login that the response `head` started.
    async fn finish(&self, head: &str, jar: &str, claim: &str, value: Value) -> (String, String) {
        let query = values(head, "location").find_map(|it| it.split_once('?')).expect(head).1;
        let sent: BTreeMap<String, String> = serde_urlencoded::from_str(query).expect("a query");
        {
            let mut document = self.document.lock();
            let mut claims = json!({ "sub": "ann", "aud": ["kontiki"], "exp": 1_800_000_000 });
            (claims["iss"], claims["nonce"]) = (document["issuer"].clone(), json!(sent["nonce"]));
            claims[claim] = value;
            let signed = [json!({ "alg": "EdDSA" }), claims]
                .map(|it| BASE64.encode(it.to_string()))
                .join(".");
            let signature = BASE64.encode(self.key.sign(signed.as_bytes()));
            document["id_token"] = format!("{signed}.{signature}").into();
            document["refresh_token"] = "opaque".repeat(300).into();
        }
        let callback = format!("/kontiki/auth/callback?code=c&state={}", sent["state"]);
        get(self.node.address, &callback, jar).await
    }
}

#[tokio::test]
async fn only_a_valid_token_for_this_login_is_accepted() {
    let mut it = Fixture::start().await;
    for (claim, value, reason) in [
        ("nonce", json!("other"), "nonce"),
        ("aud", json!("other"), "audience"),
        ("iss", json!("other"), "issuer"),
        ("exp", json!(1), "expired"),
        ("groups", json!("g".repeat(18_000)), "exceeds 22800 bytes"),
    ] {
        let (head, body) = it.log_in("/", claim, value).await;
        assert!(body.contains(reason) && !head.contains("-Token0"), "{head} {body}");
    }
    let (started, _) = get(it.node.address, "/auth/login", "").await;
    for headers in [String::new(), cookies(&started)] {
        let (head, body) = get(it.node.address, "/auth/callback?code=c&state=x", &headers).await;
        assert!(body.contains("this browser started") && !head.contains("Basic"), "{head} {body}");
    }
    it.key = Ed25519KeyPair::from_seed_unchecked(&[8; 32]).unwrap();
    assert!(it.log_in("/", "sub", json!("ann")).await.1.contains("signature"));
}

#[tokio::test]
async fn a_login_returns_only_to_pages_and_outlasts_a_failing_provider() {
    let it = Fixture::start().await;
    let mut login = String::new();
    for (page, expected) in [("/queue?name=%C3%A9%0A", "queue?name=%C3%A9"), ("/../other", "")] {
        let (head, _) = it.log_in(page, "groups", json!("g".repeat(5_000))).await;
        assert_eq!(values(&head, "location").next(), Some(&*format!("{HOME}{expected}")));
        login = cookies(&head);
    }
    assert_eq!(it.node.view("/kontiki/api/session", &login).await["user"], "ann");
    assert!(get(it.node.address, "/kontiki", "").await.0.contains("location: /kontiki/"));
    assert_eq!(it.node.post("/auth/refresh", &login, &json!({})).await.0, 200);
    let foreign = format!("{login}Sec-Fetch-Site: same-site\r\n");
    assert_eq!(it.node.post("/auth/logout", &foreign, &json!({})).await.0, 403);
    *it.document.lock() = json!("maintenance");
    assert_eq!(it.node.post("/auth/refresh", &login, &json!({})).await.0, 503);
    assert_eq!(it.node.view("/api/session", &login).await["user"], "ann");
    assert!(it.node.post("/auth/logout", &login, &json!({})).await.1.contains(HOME));
}

#[tokio::test]
async fn a_user_with_200_groups_logs_in_and_renews_also_without_an_id_token() {
    let it = Fixture::start().await;
    let (started, _) = get(it.node.address, "/auth/login", "").await;
    assert!(started.contains("access_type=offline") && !started.contains("prompt="), "{started}");
    let groups: Vec<_> = (0..200).map(|number| format!("{number:064}")).collect();
    let login = cookies(&it.log_in("/", "groups", json!(groups)).await.0);
    assert_eq!(it.node.view("/api/session", &login).await["user"], "ann");
    assert_eq!(it.node.post("/auth/refresh", &login, &json!({})).await, (200, "{}".into()));
    it.document.lock()["id_token"] = Value::Null;
    let visit = json!({ "url": format!("{HOME}auth/login") }).to_string();
    assert_eq!(it.node.post("/auth/refresh", &login, &json!({})).await, (200, visit));
}

#[tokio::test]
async fn tabs_log_in_independently_and_the_oldest_is_dropped_at_the_limit() {
    let it = Fixture::start().await;
    let (mut jar, mut tabs) = (String::new(), Vec::new());
    for name in ["a", "b"] {
        let page = format!("queue?name={}", name.repeat(900));
        let (head, _) = get(it.node.address, &format!("/auth/login?page=/{page}"), &jar).await;
        assert!(!head.contains("Max-Age=0"), "{head}");
        jar.push_str(&cookies(&head));
        tabs.push((page, head));
    }
    for (page, started) in &tabs {
        let (head, body) = it.finish(started, &jar, "sub", json!("ann")).await;
        assert_eq!(values(&head, "location").next(), Some(&*format!("{HOME}{page}")), "{body}");
    }
    let (page, oldest) = &tabs[0];
    let (head, _) = get(it.node.address, &format!("/auth/login?page=/{page}"), &jar).await;
    let removed: Vec<_> = values(&head, "set-cookie").filter(|pair| pair.ends_with('=')).collect();
    assert!(removed.len() == 1 && oldest.contains(removed[0]), "{head}");
}

#[test]
fn incomplete_settings_are_refused() {
    let access = AccessOptions {
        token_issuer: Some("http://id.example".into()),
        ..AccessOptions::default()
    };
    let (_, reason) = options().validate_login(&access).unwrap_err();
    assert!(
        reason.contains("access.token_audience") && reason.contains("an https URL"),
        "{reason}"
    );
    for url in
        ["/kontiki", "ftp://a/", "https://u:p@a/", "https://a/?b", "https://a/b;c", "https://a/api"]
    {
        let options = Options { url: Some(url.into()), ..Options::default() };
        assert_eq!(options.validate().unwrap_err().0, "url", "{url}");
    }
}
