//! Client authentication: anonymous if access control is disabled, by TLS client certificate, or by
//! SASL. The mechanisms are in `sasl`.

pub(crate) mod api_versions;
mod sasl;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use kontiki_broker::access::{AuthenticatedClient, Authenticator, Credentials};
use kontiki_broker::{Client, Error, Kind, Session};
use kontiki_gateway::peer_info::PeerInfo;
use tokio::sync::watch;

use self::api_versions::ApiVersions;
use self::sasl::{Mechanism, SaslExchange, Step};
use crate::api::ApiEntry;
use crate::connection::CloseReason;
use crate::frame::{EncodedResponse, Frame};
use crate::{Gateway, decode};

/// The APIs that are available before authentication.
pub(crate) const APIS: &[ApiEntry] = &[
    ApiEntry::of::<ApiVersions>(),
    ApiEntry::sasl(ApiKey::SaslHandshake, (0, 1)),
    ApiEntry::sasl(ApiKey::SaslAuthenticate, (0, 2)),
];

/// An authenticated client.
struct Authentication {
    session: Session,
    /// The version of the users, roles and rules from which the client's permissions were computed.
    epoch: Option<u64>,
    /// Expiry of the authentication, in seconds since the Unix epoch.
    expires_s: Option<u64>,
}

/// The state of SASL authentication.
enum SaslState {
    /// No SASL exchange is in progress.
    Idle,
    /// A SASL exchange is in progress. If `raw`, its tokens have no request header (`SaslHandshake`
    /// version 0).
    InProgress { exchange: SaslExchange, raw: bool },
    /// Authentication has failed; no further requests are read.
    Failed,
}

/// The authentication state of a connection.
pub(crate) struct Caller {
    gateway: Arc<Gateway>,
    line: PeerInfo,
    authentication: Option<Authentication>,
    login: SaslState,
    /// The client that last authenticated on this connection. [`Caller::revoked`] watches it for
    /// loss of access.
    client: watch::Sender<Client>,
}

impl Caller {
    /// Creates the state of a new connection, and authenticates it if SASL is not required.
    ///
    /// # Errors
    /// The user's connection limit is reached.
    pub(crate) fn new(gateway: &Arc<Gateway>, line: PeerInfo) -> Result<Self, Error> {
        let gateway = Arc::clone(gateway);
        let client = watch::Sender::new(Client::anonymous());
        let mut caller =
            Self { gateway, line, authentication: None, login: SaslState::Idle, client };
        let authenticator = caller
            .gateway
            .broker
            .authenticator()
            .with_protocol(caller.gateway.listener.protocol.name());
        let certificate = caller.line.certificate().map(str::to_owned);
        let credentials =
            certificate.as_deref().map_or(Credentials::Missing, Credentials::Certificate);
        // A refused certificate is no failed login yet, because SASL may follow.
        if let Some(entry) = authenticator.authenticate_cached(credentials, caller.ip()) {
            caller.admit(entry)?;
        }
        Ok(caller)
    }

    fn ip(&self) -> Option<IpAddr> {
        self.line.remote_address().map(|peer_address| peer_address.ip())
    }

    /// Returns the client's address.
    pub(crate) fn peer_address(&self) -> Option<SocketAddr> {
        self.line.remote_address()
    }

    /// Records the client id of the connection's first request, for the list of connections.
    pub(crate) fn set_client_id(&self, client_id: Option<&str>) {
        self.line.set_client_name(|| client_id.map(str::as_bytes));
    }

    fn admit(&mut self, entry: AuthenticatedClient) -> Result<(), Error> {
        self.line.charge_to(&entry.client)?;
        self.client.send_replace(entry.client.clone());
        let session = self.gateway.broker.session(self.gateway.listener.clone(), entry.client);
        // With `epoch: None`, the next request reloads the client's permissions, which may have
        // changed since it authenticated.
        self.authentication =
            Some(Authentication { session, epoch: None, expires_s: entry.expires_s });
        Ok(())
    }

    /// Resolves when the user is locked or deleted, or the credential is deleted or replaced. Token
    /// expiry is checked at the next request instead, because clients re-authenticate just before
    /// they send one (KIP-368).
    pub(crate) fn revoked(&self) -> impl Future<Output = CloseReason> + use<> {
        revoked(self.gateway.broker.authenticator().clone(), self.client.subscribe())
    }

    /// Whether the client is authenticated.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.authentication.is_some()
    }

    /// Returns the reason for refusing a request of a client that is not authenticated. Audits the
    /// refusal of its certificate, for which the protocol has no response.
    pub(crate) fn refuse(&self, key: ApiKey) -> CloseReason {
        let protocol = self.gateway.listener.protocol.name();
        let authenticator = self.gateway.broker.authenticator().with_protocol(protocol);
        let refusal = |name| authenticator.authenticate_certificate(name, self.ip()).err();
        let refusal = self.line.certificate().and_then(refusal).map(|error| error.detail);
        CloseReason(refusal.unwrap_or_else(|| format!("authentication required for {key:?}")))
    }

    /// Whether the next frame is a raw SASL token without a request header.
    pub(crate) fn expects_token(&self) -> bool {
        matches!(self.login, SaslState::InProgress { raw: true, .. })
    }

    /// Whether authentication has failed.
    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.login, SaslState::Failed)
    }

    /// Returns the session for the client's next request, and how long to throttle the client after
    /// that request.
    ///
    /// # Errors
    /// The client must authenticate again.
    pub(crate) fn session(&mut self) -> Result<(Session, Duration), CloseReason> {
        let broker = &self.gateway.broker;
        let Some(authentication) = &mut self.authentication else {
            // The client is not authenticated, so the request must be `ApiVersions`. Serve it
            // anonymously.
            let session = broker.session(self.gateway.listener.clone(), Client::anonymous());
            return Ok((session, Duration::ZERO));
        };
        let now_s = u64::try_from(authentication.session.wall_ms() / 1_000).unwrap_or_default();
        if authentication.expires_s.is_some_and(|expires_s| expires_s <= now_s) {
            return Err(CloseReason("authentication has expired".to_owned()));
        }
        let epoch = Some(broker.authenticator().epoch());
        if epoch != authentication.epoch {
            let client = broker.authenticator().renew(authentication.session.client());
            let client = client.map_err(|error| CloseReason(error.detail))?;
            authentication.session = broker.session(self.gateway.listener.clone(), client);
            authentication.epoch = epoch;
        }
        let session = authentication.session.clone().with_address(self.line.remote_address());
        let session = session.with_dialed(None, self.line.local_address());
        Ok((session, authentication.session.throttle_delay()))
    }

    /// Handles a `SaslHandshake` or `SaslAuthenticate` request.
    ///
    /// # Errors
    /// The request cannot be decoded, or authentication is temporarily unavailable.
    pub(crate) async fn login(
        &mut self,
        key: ApiKey,
        version: i16,
        correlation_id: i32,
        bytes: &Bytes,
    ) -> Result<EncodedResponse, CloseReason> {
        let compact = key.request_header_version(version) >= 2;
        let frame = Frame::new(correlation_id, key.response_header_version(version));
        if key == ApiKey::SaslHandshake {
            let request: SaslHandshakeRequest =
                decode::message(bytes, version, compact).map_err(CloseReason)?;
            return encode_response(frame, version, &self.handshake(version, &request.mechanism));
        }
        let request: SaslAuthenticateRequest =
            decode::message(bytes, version, compact).map_err(CloseReason)?;
        let response = match self.step(&request.auth_bytes).await {
            Ok(reply) => {
                let lifetime_ms = if version >= 1 { self.lifetime_ms() } else { 0 };
                SaslAuthenticateResponse::default()
                    .with_auth_bytes(reply)
                    .with_session_lifetime_ms(lifetime_ms)
            }
            // For a temporary error, close the connection so that the client retries. It would not
            // retry after an authentication error.
            Err(error) if error.kind == Kind::Unavailable => return Err(CloseReason(error.detail)),
            Err(error) => SaslAuthenticateResponse::default()
                .with_error_code(ResponseError::SaslAuthenticationFailed.code())
                .with_error_message(Some(StrBytes::from_string(error.detail))),
        };
        encode_response(frame, version, &response)
    }

    fn handshake(&mut self, version: i16, name: &str) -> SaslHandshakeResponse {
        let authenticator = &self
            .gateway
            .broker
            .authenticator()
            .with_protocol(self.gateway.listener.protocol.name());
        let offered = Mechanism::supported(authenticator);
        let chosen = offered.iter().find(|mechanism| mechanism.name() == name);
        let names = offered.iter().map(|it| StrBytes::from_static_str(it.name())).collect();
        let response = SaslHandshakeResponse::default().with_mechanisms(names);
        let Some(mechanism) = chosen else {
            return response.with_error_code(ResponseError::UnsupportedSaslMechanism.code());
        };
        let exchange = SaslExchange::new(authenticator, *mechanism, self.ip());
        self.login = SaslState::InProgress { exchange, raw: version == 0 };
        response
    }

    /// Handles a raw SASL token. Neither the token nor the response has a header.
    ///
    /// # Errors
    /// Authentication has failed. Closing the connection is the only way to report that.
    pub(crate) async fn token(&mut self, bytes: &Bytes) -> Result<EncodedResponse, CloseReason> {
        let reply = self.step(bytes).await.map_err(|error| CloseReason(error.detail))?;
        Ok(EncodedResponse::raw(&reply))
    }

    /// Passes a client message to the SASL mechanism and returns its reply.
    async fn step(&mut self, bytes: &Bytes) -> Result<Bytes, Error> {
        let SaslState::InProgress { exchange, raw } =
            std::mem::replace(&mut self.login, SaslState::Failed)
        else {
            return Err(Error::invalid(
                "the SASL request",
                "SaslAuthenticate",
                "SaslHandshake first",
            ));
        };
        match exchange.step(bytes).await? {
            Step::More { reply, exchange } => {
                self.login = SaslState::InProgress { exchange, raw };
                Ok(reply)
            }
            Step::Done { reply, entry } => {
                self.admit(entry)?;
                self.login = SaslState::Idle;
                Ok(reply)
            }
        }
    }

    /// Returns the milliseconds until the client's authentication expires; 0 if it never does.
    fn lifetime_ms(&self) -> i64 {
        let Some(Authentication { session, expires_s: Some(expires_s), .. }) = &self.authentication
        else {
            return 0;
        };
        let expires_ms = i64::try_from(expires_s.saturating_mul(1_000)).unwrap_or(i64::MAX);
        expires_ms.saturating_sub(session.wall_ms()).max(1)
    }
}

async fn revoked(authenticator: Authenticator, mut logins: watch::Receiver<Client>) -> CloseReason {
    loop {
        let client = logins.borrow_and_update().clone();
        tokio::select! {
            biased;
            Ok(()) = logins.changed() => {}
            error = authenticator.revoked(&client) => return CloseReason(error.detail),
        }
    }
}

fn encode_response(
    mut frame: Frame,
    version: i16,
    response: &impl Encodable,
) -> Result<EncodedResponse, CloseReason> {
    response.encode(frame.fields(), version).map_err(|error| CloseReason(error.to_string()))?;
    Ok(frame.finish())
}
