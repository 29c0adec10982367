//! Requests to an OpenID provider: discovery, keys, tokens and revocation.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http::{StatusCode, header};
use kontiki_broker::access::IssuerOptions;
use kontiki_broker::{Code, Error, Kind};
use parking_lot::Mutex;
use reqwest::{Certificate, Client, Proxy, RequestBuilder, Url};
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use crate::options::{Options, secure_url};

/// The time limit of a request, including the wait for its turn.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of concurrent requests. Anyone who reaches the port can cause them.
const REQUESTS_MAX: usize = 8;
const RESPONSE_BYTES_MAX: usize = 256 << 10;
const METADATA_LIFETIME: Duration = Duration::from_secs(600);

pub(crate) struct Provider {
    pub(crate) issuer: String,
    pub(crate) client_id: String,
    secret: Option<String>,
    jwks_uri: Option<String>,
    bearer_token_file: Option<PathBuf>,
    client: Client,
    turns: Semaphore,
    metadata: Mutex<Option<(Instant, Arc<Metadata>)>>,
}

/// The provider's configuration (OpenID Connect Discovery 1.0, section 3). An issuer that logs
/// nobody in, such as Kubernetes, has no endpoints.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Metadata {
    issuer: String,
    pub(crate) authorization_endpoint: String,
    pub(crate) end_session_endpoint: Option<String>,
    token_endpoint: String,
    jwks_uri: String,
    revocation_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Deserialize)]
pub(crate) struct Tokens {
    pub(crate) access_token: Option<String>,
    pub(crate) id_token: Option<String>,
    pub(crate) refresh_token: Option<String>,
}

/// An error response (RFC 6749, sections 4.1.2.1 and 5.2).
#[derive(Deserialize)]
pub(crate) struct Refusal {
    error: String,
    error_description: Option<String>,
}

impl From<Refusal> for Error {
    fn from(Refusal { error, error_description }: Refusal) -> Self {
        let reason = format!("{error:.64} {:.300}", error_description.unwrap_or_default());
        refused(format!("the OpenID provider refused the login: {:?}", reason.trim()))
    }
}

pub(crate) fn refused(detail: impl Into<String>) -> Error {
    Error::new(Kind::Denied, Code::NOT_AUTHENTICATED, detail)
}

fn unavailable(problem: impl std::fmt::Display) -> Error {
    let detail = format!("the OpenID provider {problem}: check the issuer's URL, or try again");
    Error::new(Kind::Unavailable, Code::NOT_READY, detail)
}

fn unreachable(error: reqwest::Error) -> Error {
    let mut cause: &dyn std::error::Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    unavailable(format_args!("cannot be reached ({cause})"))
}

/// Escapes the characters that a form or a cookie cannot hold. A JWT has none.
pub(crate) fn escape(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

/// Parses a URL of the provider's configuration.
pub(crate) fn endpoint(url: &str) -> Result<Url, Error> {
    secure_url(url)
        .ok_or_else(|| unavailable(format_args!("has the endpoint {url:?}, which is not https")))
}

fn read(setting: &str, path: &Path) -> Result<String, String> {
    let failed = |reason: String| format!("{setting} = {}: {reason}", path.display());
    let bytes = std::fs::read(path).map_err(|error| failed(error.to_string()))?;
    let text = kontiki_text::decode(&bytes).map_err(failed)?.trim().to_owned();
    if text.is_empty() { Err(failed("the file is empty".to_owned())) } else { Ok(text) }
}

impl Provider {
    /// Returns the client of the issuer `name`. It reads the files, and makes no request: a node
    /// must start while the provider is down.
    pub(crate) fn new(name: &str, it: &IssuerOptions, console: &Options) -> Result<Self, String> {
        let (authority_file, [authority, proxy]) = if name.is_empty() {
            let settings = ["console.oidc_authority_file", "access.token_proxy"];
            (&console.oidc_authority_file, settings.map(str::to_owned))
        } else {
            let settings = ["authority_file", "proxy"];
            (&it.authority_file, settings.map(|key| format!("access.issuers.{name}.{key}")))
        };
        let issuer = it.issuer.clone().unwrap_or_default();
        // reqwest panics without a default provider. An error means that there is one already.
        #[expect(deprecated, reason = "ring merely lacks post-quantum algorithms")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        // Logins are rare, and a code cannot be sent again if an idle connection has failed.
        let mut client = Client::builder()
            .no_proxy()
            .pool_max_idle_per_host(0)
            .user_agent("kontiki")
            .redirect(reqwest::redirect::Policy::none());
        if let Some(url) = &it.proxy {
            // The error omits the URL, which can contain a password.
            client = client.proxy(Proxy::https(url).map_err(|_| format!("{proxy} is not a URL"))?);
        }
        if let Some(path) = authority_file {
            let all = Certificate::from_pem_bundle(read(&authority, path)?.as_bytes());
            let all = all.ok().filter(|all| !all.is_empty());
            let all = all.ok_or_else(|| format!("{authority} has no PEM certificate"))?;
            client = client.tls_certs_only(all);
        } else if !it.jwks_uri.as_ref().unwrap_or(&issuer).to_lowercase().starts_with("https:") {
            // Loading the system's certificates fails in an image without any.
            client = client.tls_certs_only(Vec::<Certificate>::new());
        }
        let client = client
            .build()
            .map_err(|error| format!("no usable CA certificates ({error}): set {authority}"))?;
        Ok(Self {
            issuer,
            client_id: String::new(),
            secret: None,
            jwks_uri: it.jwks_uri.clone(),
            bearer_token_file: it.bearer_token_file.clone(),
            client,
            turns: Semaphore::new(REQUESTS_MAX),
            metadata: Mutex::default(),
        })
    }

    /// Adds the console's credentials, which logins need.
    pub(crate) fn with_client(self, client_id: &str, options: &Options) -> Result<Self, String> {
        let secret = options.oidc_client_secret_file.as_deref();
        let secret = secret.map(|it| read("console.oidc_client_secret_file", it)).transpose()?;
        Ok(Self { client_id: client_id.to_owned(), secret, ..self })
    }

    /// Returns a document that describes the provider.
    async fn get(&self, url: &str) -> Result<Vec<u8>, Error> {
        // Kubernetes serves its keys only with the second type.
        let types = "application/json, application/jwk-set+json";
        let mut request = self.client.get(endpoint(url)?).header(header::ACCEPT, types);
        if let Some(path) = &self.bearer_token_file {
            // Kubernetes replaces the token before it expires.
            let token = read("bearer_token_file", path)
                .map_err(|detail| Error::new(Kind::Unavailable, Code::NOT_READY, detail))?;
            request = request.bearer_auth(token);
        }
        self.send(request).await
    }

    /// Returns the provider's JWKS.
    pub(crate) async fn keys(&self) -> Result<Vec<u8>, Error> {
        match &self.jwks_uri {
            Some(url) => self.get(url).await,
            None => self.get(&self.metadata().await?.jwks_uri).await,
        }
    }

    /// Returns the body of a successful response.
    async fn send(&self, request: RequestBuilder) -> Result<Vec<u8>, Error> {
        let exchange = async {
            let _turn = self.turns.acquire().await;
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

    pub(crate) async fn metadata(&self) -> Result<Arc<Metadata>, Error> {
        let cached = self.metadata.lock().clone();
        if let Some((_, metadata)) = cached.filter(|(at, _)| at.elapsed() < METADATA_LIFETIME) {
            return Ok(metadata);
        }
        let url = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let body = self.get(&url).await?;
        let metadata: Metadata = serde_json::from_slice(&body)
            .map_err(|error| unavailable(format_args!("has an invalid configuration ({error})")))?;
        if metadata.issuer != self.issuer {
            return Err(unavailable(format_args!("has the issuer {:?}", metadata.issuer)));
        }
        let metadata = Arc::new(metadata);
        *self.metadata.lock() = Some((Instant::now(), Arc::clone(&metadata)));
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
            .header(header::ACCEPT, "application/json")
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form.extend_pairs(fields).finish())
    }

    pub(crate) async fn tokens(&self, grant: &[(&str, &str)]) -> Result<Tokens, Error> {
        let metadata = self.metadata().await?;
        let request = self.post(&metadata, endpoint(&metadata.token_endpoint)?, grant);
        // The parser's message could quote a token.
        serde_json::from_slice(&self.send(request).await?)
            .map_err(|_| unavailable("sent an invalid token response"))
    }

    /// Revokes a refresh token (RFC 7009), if the provider supports that.
    pub(crate) async fn revoke(&self, metadata: &Metadata, token: &str) -> Result<(), Error> {
        let Some(url) = &metadata.revocation_endpoint else { return Ok(()) };
        let fields = [("token", token), ("token_type_hint", "refresh_token")];
        let request = self.post(metadata, endpoint(url)?, &fields);
        self.send(request).await.map(drop)
    }
}
