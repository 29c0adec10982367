//! Login and logout through OpenID Connect: the authorization code flow with PKCE (RFC 7636).
//!
//! All state is in the browser's cookies, so any node can serve any step. The cookie's token is
//! verified like a bearer token, with each request.

mod cookies;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use kontiki_broker::access::{self, Credentials};
use kontiki_broker::{Broker, Error, Kind, Session};
use kontiki_gateway::peer_info::PeerInfo;
use reqwest::Url;
use ring::rand::{SecureRandom as _, SystemRandom};
use serde_json::{Value, json};

use self::cookies::{Cookie, Jar, hash};
use crate::options::Options;
use crate::provider::{Provider, Refusal, Tokens, endpoint, escape, refused};
use crate::response::{JSON, TEXT, build_response, redirect};
use crate::session::open_session;
use crate::{assets, errors, guard};

/// The time that a user has to log in at the provider.
const PENDING_S: u64 = 1_800;
/// Maximum length of the page to return to, in its cookie. A longer one is not kept.
const PAGE_BYTES_MAX: usize = 2_000;
/// The header of a 401 response that tells the page where to log in.
const LOGIN_HEADER: &str = "kontiki-login";
const GOOGLE: &str = "https://accounts.google.com";

/// The console as a client of an OpenID provider.
pub struct Login {
    provider: Provider,
    /// The console's URL, with a final slash.
    url: Url,
    scopes: String,
    /// Whether the ID token, instead of the access token, has the audience that nodes expect.
    uses_id_token: bool,
}

/// A route under `/auth/`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Start,
    Callback,
    Refresh,
    Logout,
}

impl Step {
    pub(crate) fn at(path: &str) -> Option<Self> {
        Some(match path {
            "/auth/login" => Self::Start,
            "/auth/callback" => Self::Callback,
            "/auth/refresh" => Self::Refresh,
            "/auth/logout" => Self::Logout,
            _ => return None,
        })
    }

    pub(crate) fn is_post(self) -> bool {
        matches!(self, Self::Refresh | Self::Logout)
    }
}

impl Login {
    /// Returns the client that validated settings describe; `None` without `oidc_client_id`.
    ///
    /// # Errors
    /// The file of the secret or of the certificates is unreadable or invalid.
    pub fn new(options: &Options, access: &access::Options) -> Result<Option<Self>, String> {
        let (Some(client_id), Some(issuer), Some(url)) =
            (&options.oidc_client_id, access.all_issuers().remove(""), options.public_url())
        else {
            return Ok(None);
        };
        Ok(Some(Self {
            provider: Provider::new("", &issuer, options)?.with_client(client_id, options)?,
            url,
            scopes: options.oidc_scopes.clone(),
            uses_id_token: access.token_audience.iter().any(|it| it.as_slice().contains(client_id)),
        }))
    }

    /// Returns the token of a browser that has logged in.
    pub(crate) fn token(&self, headers: &HeaderMap) -> Option<String> {
        Jar::new(&self.url, headers).get(Cookie::Token)
    }

    /// Replaces the challenge of a 401 response, so that browsers do not prompt for a password.
    pub(crate) fn challenge(&self, headers: &mut HeaderMap) {
        let url = HeaderValue::try_from(self.start_url());
        headers.insert(LOGIN_HEADER, url.expect("a URL is printable ASCII"));
        headers
            .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"Kontiki\""));
    }

    fn start_url(&self) -> String {
        format!("{}auth/login", self.url)
    }

    fn callback_url(&self) -> String {
        format!("{}auth/callback", self.url)
    }

    pub(crate) async fn respond(
        &self,
        step: Step,
        broker: &Broker,
        head: &Parts,
        peer: &PeerInfo,
    ) -> Response<Bytes> {
        if step.is_post() && !guard::is_own_post(&head.headers) {
            let text = "cross-site request refused: use the console's own page\n";
            return build_response(StatusCode::FORBIDDEN, TEXT, text);
        }
        let (query, jar) =
            (head.uri.query().unwrap_or_default(), Jar::new(&self.url, &head.headers));
        let mut request = LoginRequest { login: self, broker, peer, query, jar };
        let result = match step {
            Step::Start => request.start().await,
            Step::Callback => request.callback().await,
            Step::Refresh => request.refresh().await,
            Step::Logout => request.logout().await,
        };
        let mut response = result.unwrap_or_else(|mut error| {
            if !step.is_post() {
                error.detail =
                    format!("Login failed: {}.\nStart again at {}", error.detail, self.url);
            }
            errors::error_response(&error)
        });
        response.headers_mut().extend(request.jar.changes);
        response
    }
}

struct LoginRequest<'a> {
    login: &'a Login,
    broker: &'a Broker,
    peer: &'a PeerInfo,
    query: &'a str,
    jar: Jar<'a>,
}

/// Derives the state or the nonce from the verifier, so that one cookie binds all three.
fn derive(purpose: &str, verifier: &str) -> String {
    hash(&format!("{purpose} {verifier}"))
}

impl LoginRequest<'_> {
    fn parameter(&self, name: &str) -> Option<String> {
        let found = form_urlencoded::parse(self.query.as_bytes()).find(|(key, _)| key == name);
        found.map(|(_, value)| value.into_owned())
    }

    async fn start(&mut self) -> Result<Response<Bytes>, Error> {
        let Login { provider, scopes, .. } = self.login;
        let mut url = endpoint(&provider.metadata().await?.authorization_endpoint)?;
        let mut random = [0; 32];
        SystemRandom::new().fill(&mut random).map_err(|_| Error::internal("no random numbers"))?;
        let verifier = URL_SAFE_NO_PAD.encode(random);
        let state = derive("state", &verifier);
        url.query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("client_id", &provider.client_id)
            .append_pair("redirect_uri", &self.login.callback_url())
            .append_pair("scope", scopes)
            .append_pair("state", &state)
            .append_pair("nonce", &derive("nonce", &verifier))
            .append_pair("code_challenge", &hash(&verifier))
            .append_pair("code_challenge_method", "S256")
            // Google ignores `offline_access`. It issues a refresh token only with this parameter,
            // which other providers ignore, and only when the user has just consented.
            .append_pair("access_type", "offline")
            .extend_pairs((provider.issuer == GOOGLE).then_some(("prompt", "consent")));
        let page = self.parameter("page").filter(|it| escape(it).len() <= PAGE_BYTES_MAX);
        self.jar.add_pending(
            &state,
            &format!("{verifier} {}", page.unwrap_or_default()),
            PENDING_S,
        );
        Ok(redirect(url.as_str()))
    }

    async fn callback(&mut self) -> Result<Response<Bytes>, Error> {
        let state = self.parameter("state").unwrap_or_default();
        let cookie = Cookie::pending(&state);
        let pending = self.jar.get(cookie).unwrap_or_default();
        let pending = pending.split_once(' ').filter(|it| state == derive("state", it.0));
        let (verifier, page) = pending
            .ok_or_else(|| refused("it has expired, or is not one that this browser started"))?;
        self.jar.set(cookie, "", None);
        if let Ok(refusal) = serde_urlencoded::from_str::<Refusal>(self.query) {
            return Err(refusal.into());
        }
        let code = self.parameter("code").ok_or_else(|| refused("the provider sent no code"))?;
        let (provider, callback) = (&self.login.provider, self.login.callback_url());
        let grant = [
            ("grant_type", "authorization_code"),
            ("code", &code),
            ("redirect_uri", &callback),
            ("code_verifier", verifier),
        ];
        let tokens = provider.tokens(&grant).await?;
        let claims = tokens.id_token.as_deref().and_then(claims).unwrap_or_default();
        let audiences =
            claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
        if claims["iss"] != provider.issuer
            || claims["nonce"] != derive("nonce", verifier)
            || audiences.iter().all(|it| *it != provider.client_id)
        {
            return Err(refused(
                "the ID token is missing, or has another issuer, audience or nonce",
            ));
        }
        audit(&self.store(tokens, None).await?, "login");
        // Only the console's own pages are targets, so that a link cannot redirect elsewhere.
        let is_page = assets::PAGES.contains(&page.split('?').next().unwrap_or_default());
        let target = self.login.url.join(&format!(".{page}")).ok().filter(|_| is_page);
        Ok(redirect(target.as_ref().unwrap_or(&self.login.url).as_str()))
    }

    /// Verifies the token that identifies the user, and sets the cookies. `hint` is an earlier ID
    /// token.
    async fn store(&mut self, tokens: Tokens, hint: Option<String>) -> Result<Session, Error> {
        let Tokens { access_token, id_token, refresh_token } = tokens;
        let (kind, token, hint) = if self.login.uses_id_token {
            ("ID token", id_token, None)
        } else {
            ("access token", access_token, id_token.or(hint))
        };
        let token = token.ok_or_else(|| refused(format!("the provider sent no {kind}")))?;
        let opened = open_session(self.broker, Credentials::Token(&token), self.peer).await;
        let (session, expires_s) = opened.map_err(|error| error.about(kind))?;
        let (mut used, limit) = (token.len(), cookies::BYTES_MAX);
        if used > limit {
            let detail = format!("the {kind} exceeds {limit} bytes: remove claims at the provider");
            return Err(refused(detail));
        }
        // The cookie expires first, because an expired token is audited as a failed login.
        let now_s = (session.wall_ms() / 1_000).unsigned_abs();
        self.jar.set(
            Cookie::Token,
            &token,
            expires_s.map(|at| at.saturating_sub(now_s + 2).max(1)),
        );
        for (cookie, value, limit) in [
            (Cookie::Refresh, refresh_token, limit),
            (Cookie::Hint, hint, cookies::HINTED_BYTES_MAX),
        ] {
            let value = value.filter(|it| used + escape(it).len() <= limit).unwrap_or_default();
            used += escape(&value).len();
            self.jar.set(cookie, &value, None);
        }
        Ok(session)
    }

    async fn refresh(&mut self) -> Result<Response<Bytes>, Error> {
        let result = self.renew().await;
        // An outage of the provider does not end the login.
        if result.as_ref().is_err_and(|error| error.kind == Kind::Denied) {
            self.jar.remove_tokens();
        }
        result.map(|body| build_response(StatusCode::OK, JSON, body.to_string()))
    }

    /// Returns the response's body. It has a URL if the page must go there to finish the renewal.
    async fn renew(&mut self) -> Result<Value, Error> {
        let old = self.jar.get(Cookie::Refresh).ok_or_else(|| refused("you are not logged in"))?;
        let grant = [("grant_type", "refresh_token"), ("refresh_token", &old)];
        let mut tokens = self.login.provider.tokens(&grant).await?;
        let current = tokens.refresh_token.get_or_insert(old);
        // A provider need not send another ID token (OpenID Connect Core 1.0, section 12.2). The
        // old one has expired, and an access token may lack its groups. The authorization endpoint
        // issues a new one, without a prompt while the user's session there lasts.
        if self.login.uses_id_token && tokens.id_token.is_none() {
            self.jar.set(Cookie::Refresh, current, None);
            return Ok(json!({ "url": self.login.start_url() }));
        }
        self.store(tokens, self.jar.get(Cookie::Hint)).await.map(|_| json!({}))
    }

    /// Removes the cookies even if the provider is unavailable. Returns the URL that ends the
    /// session at the provider (RP-Initiated Logout 1.0), or else that of the console.
    async fn logout(&mut self) -> Result<Response<Bytes>, Error> {
        let (Login { provider, url: home, .. }, token) = (self.login, self.jar.get(Cookie::Token));
        self.jar.remove_tokens();
        if let Some(token) = &token
            && let Ok((session, _)) =
                open_session(self.broker, Credentials::Token(token), self.peer).await
        {
            audit(&session, "logout");
        }
        let metadata = provider.metadata().await?;
        // A provider may refuse revocation to some clients. Its session must still be ended.
        if let Some(token) = self.jar.get(Cookie::Refresh)
            && let Err(error) = provider.revoke(&metadata, &token).await
            && error.kind != Kind::Denied
        {
            return Err(error);
        }
        let mut url = metadata.end_session_endpoint.as_deref().map(endpoint).transpose()?;
        if let Some(url) = &mut url {
            let hint = if self.login.uses_id_token { token } else { self.jar.get(Cookie::Hint) };
            url.query_pairs_mut()
                .append_pair("client_id", &provider.client_id)
                .append_pair("post_logout_redirect_uri", home.as_str())
                .extend_pairs(hint.map(|hint| ("id_token_hint", hint)));
        }
        let body = json!({ "url": url.as_ref().unwrap_or(home).as_str() });
        Ok(build_response(StatusCode::OK, JSON, body.to_string()))
    }
}

fn audit(session: &Session, verb: &str) {
    session.audit_change(verb, "user", session.client().principal().name());
}

/// Reads an ID token without its signature, which is allowed for one that comes directly from the
/// token endpoint (OpenID Connect Core 1.0, section 3.1.3.7). These claims grant nothing.
fn claims(token: &str) -> Option<Value> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()
}
