//! Requests to the OpenID provider: discovery, tokens and revocation.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use http::{StatusCode, header};
use kontiki_broker::{Code, Error, Kind};
use reqwest::{Certificate, Client, RequestBuilder, Url};
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::cookies::escape;
use crate::options::{Options, secure_url};

/// The time limit of a request, including the wait for its turn.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of concurrent requests. Anyone who reaches the port can cause them.
const REQUESTS_MAX: usize = 8;
const RESPONSE_BYTES_MAX: usize = 256 << 10;
const METADATA_LIFETIME: Duration = Duration::from_secs(600);

pub(super) struct Provider {
    pub(super) issuer: String,
    pub(super) client_id: String,
    secret: Option<String>,
    client: Client,
    turns: Semaphore,
    metadata: Mutex<Option<(Instant, Arc<Metadata>)>>,
}

/// The provider's configuration (OpenID Connect Discovery 1.0, section 3).
#[derive(Deserialize)]
pub(super) struct Metadata {
    issuer: String,
    pub(super) authorization_endpoint: String,
    pub(super) end_session_endpoint: Option<String>,
    token_endpoint: String,
    revocation_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Deserialize)]
pub(super) struct Tokens {
    pub(super) access_token: Option<String>,
    pub(super) id_token: Option<String>,
    pub(super) refresh_token: Option<String>,
}

/// An error response (RFC 6749, sections 4.1.2.1 and 5.2).
#[derive(Deserialize)]
pub(super) struct Refusal {
    error: String,
    error_description: Option<String>,
}

impl From<Refusal> for Error {
    fn from(Refusal { error, error_description }: Refusal) -> Self {
        let reason = format!("{error:.64} {:.300}", error_description.unwrap_or_default());
        refused(format!("the OpenID provider refused the login: {:?}", reason.trim()))
    }
}

pub(super) fn refused(detail: impl Into<String>) -> Error {
    Error::new(Kind::Denied, Code::NOT_AUTHENTICATED, detail)
}

fn unavailable(problem: impl std::fmt::Display) -> Error {
    let detail = format!("the OpenID provider {problem}: check access.token_issuer, or try again");
    Error::new(Kind::Unavailable, Code::NOT_READY, detail)
}

fn unreachable(error: reqwest::Error) -> Error {
    let mut cause: &dyn std::error::Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    unavailable(format_args!("cannot be reached ({cause})"))
}

/// Parses a URL of the provider's configuration.
pub(super) fn endpoint(url: &str) -> Result<Url, Error> {
    secure_url(url)
        .ok_or_else(|| unavailable(format_args!("has the endpoint {url:?}, which is not https")))
}

fn read(setting: &str, path: &Path) -> Result<String, String> {
    let failed = |reason: String| format!("console.{setting} = {}: {reason}", path.display());
    let bytes = std::fs::read(path).map_err(|error| failed(error.to_string()))?;
    let text = kontiki_text::decode(&bytes).map_err(failed)?.trim().to_owned();
    if text.is_empty() { Err(failed("the file is empty".to_owned())) } else { Ok(text) }
}

impl Provider {
    /// Reads the files, and makes no request: a node must start while the provider is down.
    pub(super) fn new(options: &Options, issuer: &str, client_id: &str) -> Result<Self, String> {
        let secret = options.oidc_client_secret_file.as_deref();
        let secret = secret.map(|path| read("oidc_client_secret_file", path)).transpose()?;
        // reqwest panics without a default provider. An error means that there is one already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        // Logins are rare, and a code cannot be sent again if an idle connection has failed.
        let mut client = Client::builder()
            .no_proxy()
            .pool_max_idle_per_host(0)
            .user_agent("kontiki")
            .redirect(reqwest::redirect::Policy::none());
        if let Some(path) = &options.oidc_authority_file {
            let all = Certificate::from_pem_bundle(read("oidc_authority_file", path)?.as_bytes());
            let all = all.ok().filter(|all| !all.is_empty());
            client = client
                .tls_certs_only(all.ok_or("console.oidc_authority_file has no PEM certificate")?);
        } else if issuer.starts_with("http:") {
            // Loading the system's certificates fails in an image without any.
            client = client.tls_certs_only(Vec::<Certificate>::new());
        }
        let client = client.build().map_err(|error| {
            format!("no usable CA certificates ({error}): set console.oidc_authority_file")
        })?;
        let (issuer, client_id) = (issuer.to_owned(), client_id.to_owned());
        Ok(Self {
            issuer,
            client_id,
            secret,
            client,
            turns: Semaphore::new(REQUESTS_MAX),
            metadata: Mutex::default(),
        })
    }

    /// Returns the body of a successful response.
    async fn send(&self, request: RequestBuilder) -> Result<Vec<u8>, Error> {
        let exchange = async {
            let _turn = self.turns.acquire().await;
            let request = request.header(header::ACCEPT, "application/json");
            let (mut response, mut body) = (request.send().await.map_err(unreachable)?, Vec::new());
            while let Some(chunk) = response.chunk().await.map_err(unreachable)? {
                if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
                    return Err(unavailable(format_args!("sent over {RESPONSE_BYTES_MAX} bytes")));
                }
                body.extend_from_slice(&chunk);
            }
            match (response.status(), serde_json::from_slice::<Refusal>(&body)) {
                (status, _) if status.is_success() => Ok(body),
                (
                    StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN,
                    Ok(refusal),
                ) => Err(refusal.into()),
                (status, _) => Err(unavailable(format_args!("responded with status {status}"))),
            }
        };
        timeout(TIMEOUT, Box::pin(exchange))
            .await
            .map_err(|_| unavailable(format_args!("did not respond within {TIMEOUT:?}")))?
    }

    pub(super) async fn metadata(&self) -> Result<Arc<Metadata>, Error> {
        let cache = || self.metadata.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = cache().clone();
        if let Some((_, metadata)) = cached.filter(|(at, _)| at.elapsed() < METADATA_LIFETIME) {
            return Ok(metadata);
        }
        let url = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let body = self.send(self.client.get(url)).await?;
        let metadata: Metadata = serde_json::from_slice(&body)
            .map_err(|error| unavailable(format_args!("has an invalid configuration ({error})")))?;
        if metadata.issuer != self.issuer {
            return Err(unavailable(format_args!("has the issuer {:?}", metadata.issuer)));
        }
        let metadata = Arc::new(metadata);
        *cache() = Some((Instant::now(), Arc::clone(&metadata)));
        Ok(metadata)
    }

    /// Builds a request that authenticates the console (RFC 6749, section 2.3.1).
    fn post(&self, metadata: &Metadata, url: Url, fields: &[(&str, &str)]) -> RequestBuilder {
        let (mut request, mut form) =
            (self.client.post(url), form_urlencoded::Serializer::new(String::new()));
        let methods = metadata.token_endpoint_auth_methods_supported.as_ref();
        let has_basic = methods.is_none_or(|all| all.iter().any(|it| it == "client_secret_basic"));
        if let Some(secret) = self.secret.as_ref().filter(|_| has_basic) {
            request = request.basic_auth(escape(&self.client_id), Some(escape(secret)));
        } else {
            form.append_pair("client_id", &self.client_id);
            form.extend_pairs(self.secret.iter().map(|secret| ("client_secret", secret)));
        }
        request
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form.extend_pairs(fields).finish())
    }

    pub(super) async fn tokens(&self, grant: &[(&str, &str)]) -> Result<Tokens, Error> {
        let metadata = self.metadata().await?;
        let request = self.post(&metadata, endpoint(&metadata.token_endpoint)?, grant);
        // The parser's message could quote a token.
        serde_json::from_slice(&self.send(request).await?)
            .map_err(|_| unavailable("sent an invalid token response"))
    }

    /// Revokes a refresh token (RFC 7009), if the provider supports that.
    pub(super) async fn revoke(&self, metadata: &Metadata, token: &str) -> Result<(), Error> {
        let Some(url) = &metadata.revocation_endpoint else { return Ok(()) };
        let fields = [("token", token), ("token_type_hint", "refresh_token")];
        let request = self.post(metadata, endpoint(url)?, &fields);
        self.send(request).await.map(drop)
    }
}
