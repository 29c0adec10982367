//! Decides who may read `/metrics` and `/status`. A link has no users, so it asks its cluster.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;
use kontiki_client::v1::{DescribeClusterRequest, ErrorKind, WhoAmIRequest};
use kontiki_client::{Client, Options, Security};
use parking_lot::{Mutex, MutexGuard};
use ring::digest::{SHA256, digest};
use tokio::time::Instant;

use crate::config::read_text;
use crate::{Defaults, Error};

/// The time that the cluster has to verify a login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of passwords that have not been confirmed as right, per [`GUESS_WINDOW`].
const GUESSES_MAX: usize = 5;
const GUESS_WINDOW: Duration = Duration::from_secs(60);
/// The same minimum as on a node.
const TOKEN_BYTES_MIN: usize = 8;

const REMEDY: &str = "send a line of the link's --metrics-token-file as a bearer token, or log in \
                      as the link's user or an administrator of its cluster";

/// The status and text of a refused request.
pub(super) type Refusal = (StatusCode, String);

/// The pages that need a login.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Page {
    /// It names only links, so `describe` on the cluster suffices.
    Metrics,
    /// Its problems can name any topic, queue or group.
    Status,
}

pub(super) struct Guard {
    token_file: Option<PathBuf>,
    /// The clusters that the links log in to.
    clusters: Vec<Defaults>,
    /// The times of those passwords. The cluster's own throttle does not cover the logins that it
    /// has cached for this address, such as the link's.
    guesses: Mutex<Vec<Instant>>,
}

/// Returns the tokens of a file, one per line.
pub(super) fn read_tokens(path: &Path) -> Result<Vec<String>, Error> {
    let invalid = |reason: String| Error::Config(format!("--metrics-token-file: {reason}"));
    let text = read_text(path).map_err(invalid)?;
    let lines = text.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#'));
    let token = |line: &str| (line.len() >= TOKEN_BYTES_MIN).then(|| line.to_owned());
    let too_short = || invalid(format!("each token must have at least {TOKEN_BYTES_MIN} bytes"));
    lines.map(token).collect::<Option<_>>().ok_or_else(too_short)
}

/// Compares digests, so that the time reveals nothing about the secret.
fn is_same(secret: &str, given: &str) -> bool {
    digest(&SHA256, secret.as_bytes()).as_ref() == digest(&SHA256, given.as_bytes()).as_ref()
}

fn refusal(status: StatusCode, reason: &str) -> Refusal {
    (status, format!("{reason}; {REMEDY}\n"))
}

impl Guard {
    pub(super) fn new(token_file: Option<PathBuf>, clusters: Vec<Defaults>) -> Self {
        Self { token_file, clusters, guesses: Mutex::default() }
    }

    fn guesses(&self) -> MutexGuard<'_, Vec<Instant>> {
        let mut guesses = self.guesses.lock();
        guesses.retain(|time| time.elapsed() < GUESS_WINDOW);
        guesses
    }

    /// Counts a password before it is verified, so that concurrent guesses count too.
    fn count_guess(&self) -> Result<(), Refusal> {
        let mut guesses = self.guesses();
        if guesses.len() >= GUESSES_MAX {
            let text = "too many failed logins: retry in a minute, or send a token\n";
            return Err((StatusCode::TOO_MANY_REQUESTS, text.to_owned()));
        }
        guesses.push(Instant::now());
        Ok(())
    }

    /// Checks the value of a request's header `authorization`.
    pub(super) async fn check(&self, header: &str, page: Page) -> Result<(), Refusal> {
        if self.token_file.is_none() && self.clusters.is_empty() {
            return Ok(());
        }
        let (scheme, secret) = header.split_once(' ').unwrap_or_default();
        let (scheme, secret) = (scheme.to_ascii_lowercase(), secret.trim());
        let tokens = self.token_file.iter().flat_map(|path| read_tokens(path).unwrap_or_default());
        if scheme == "bearer" && tokens.into_iter().any(|token| is_same(&token, secret)) {
            return Ok(());
        }
        let is_own =
            |it: &&Defaults| it.security.authorization().is_some_and(|own| is_same(&own, header));
        let own = self.clusters.iter().find(is_own);
        let client = own.or(self.clusters.last()).and_then(|cluster| {
            let security = with_login(cluster.security.clone(), &scheme, secret)?;
            let options = Options { bootstrap: cluster.bootstrap.clone(), ..Options::default() };
            Client::secured(options, security).ok()
        });
        let Some(client) = client else {
            return Err(refusal(StatusCode::UNAUTHORIZED, "authentication required"));
        };
        let is_password = scheme == "basic";
        if is_password {
            self.count_guess()?;
        }
        let asked = Box::pin(self.ask(&client, own.is_some(), page));
        let result = tokio::time::timeout(LOGIN_TIMEOUT, asked).await;
        let result = result.unwrap_or_else(|_| Err(unavailable()));
        if is_password && matches!(result, Ok(()) | Err((StatusCode::FORBIDDEN, _))) {
            self.guesses().pop();
        }
        result
    }

    async fn ask(&self, client: &Client, is_own: bool, page: Page) -> Result<(), Refusal> {
        let failed = |status, reason| {
            move |error: kontiki_client::Error| match error.kind == ErrorKind::Denied {
                true => refusal(status, reason),
                false => unavailable(),
            }
        };
        let (admin, denied) = (client.admin(), "permission denied");
        let user = admin.who_am_i(WhoAmIRequest::default()).await;
        let user = user.map_err(failed(StatusCode::UNAUTHORIZED, "authentication failed"))?;
        // A cluster without logins accepts any password.
        if user.name == "anonymous" && self.token_file.is_some() {
            return Err(refusal(StatusCode::UNAUTHORIZED, "the cluster has no logins"));
        }
        if is_own || user.roles.iter().any(|role| role == "administrator") {
            return Ok(());
        }
        if page == Page::Status {
            return Err(refusal(StatusCode::FORBIDDEN, denied));
        }
        let described = admin.describe_cluster(DescribeClusterRequest::default()).await;
        described.map(drop).map_err(failed(StatusCode::FORBIDDEN, denied))
    }
}

fn unavailable() -> Refusal {
    let text = "the cluster cannot verify the login now; a token of --metrics-token-file works \
                without it\n";
    (StatusCode::SERVICE_UNAVAILABLE, text.to_owned())
}

/// Replaces the login of `security`. Returns `None` if the request has none, so that it never gets
/// the link's.
fn with_login(security: Security, scheme: &str, secret: &str) -> Option<Security> {
    match scheme {
        "bearer" => security.token(secret).ok(),
        "basic" => {
            let login = String::from_utf8(STANDARD.decode(secret).ok()?).ok()?;
            login.split_once(':').map(|(user, password)| security.password(user, password))
        }
        _ => None,
    }
}
