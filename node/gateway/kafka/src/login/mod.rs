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
use kontiki_broker::access::{Credentials, Door, Entry};
use kontiki_broker::{Client, Error, Kind, Session};
use kontiki_gateway::line::Line;
use tokio::sync::watch;

use self::api_versions::ApiVersions;
use self::sasl::{Exchange, Mechanism, Step};
use crate::api::Row;
use crate::connection::Ended;
use crate::frame::{Frame, Outgoing};
use crate::{Gateway, decode};

/// The APIs that are available before authentication.
pub(crate) const APIS: &[Row] = &[
    Row::of::<ApiVersions>(),
    Row::of_login(ApiKey::SaslHandshake, (0, 1)),
    Row::of_login(ApiKey::SaslAuthenticate, (0, 2)),
];

/// An authenticated client.
struct Known {
    session: Session,
    /// The access control epoch (version of users, roles and rules) at which the permissions were
    /// resolved.
    epoch: Option<u64>,
    /// Expiry of the authentication, in seconds since the Unix epoch.
    until: Option<u64>,
}

/// The state of SASL authentication.
enum Login {
    /// No exchange is in progress.
    Idle,
    /// An exchange is in progress. `raw`: tokens have no request header (`SaslHandshake` version
    /// 0).
    UnderWay { exchange: Exchange, raw: bool },
    /// Authentication has failed; no further requests are read.
    Refused,
}

/// The authentication state of a connection.
pub(crate) struct Caller {
    gateway: Arc<Gateway>,
    line: Line,
    known: Option<Known>,
    login: Login,
    /// The most recently authenticated client, for [`Caller::revoked`].
    client: watch::Sender<Client>,
}

impl Caller {
    /// Creates the state of a new connection, and authenticates it if SASL is not required.
    ///
    /// # Errors
    /// The user's connection limit is reached, or the client certificate is rejected.
    pub(crate) async fn new(gateway: &Arc<Gateway>, line: Line) -> Result<Self, Error> {
        let gateway = Arc::clone(gateway);
        let client = watch::Sender::new(Client::anonymous());
        let mut caller = Self { gateway, line, known: None, login: Login::Idle, client };
        let door = caller.gateway.broker.door().via(caller.gateway.listener.protocol.name());
        let certificate = caller.line.certificate().map(str::to_owned);
        let credentials =
            certificate.as_deref().map_or(Credentials::Nothing, Credentials::Certificate);
        if !door.is_closed() || certificate.is_some() {
            let entry = door.enter(credentials, caller.ip()).await?;
            caller.admit(entry)?;
        }
        Ok(caller)
    }

    fn ip(&self) -> Option<IpAddr> {
        self.line.from().map(|from| from.ip())
    }

    /// Returns the client's address.
    pub(crate) fn from(&self) -> Option<SocketAddr> {
        self.line.from()
    }

    fn admit(&mut self, entry: Entry) -> Result<(), Error> {
        self.line.belongs_to(&entry.client)?;
        self.client.send_replace(entry.client.clone());
        let session = self.gateway.broker.session(self.gateway.listener.clone(), entry.client);
        // `epoch: None` forces a refresh: permissions may have changed since authentication.
        self.known = Some(Known { session, epoch: None, until: entry.until });
        Ok(())
    }

    /// Resolves when the user is locked or deleted, or the credential is deleted or replaced. An
    /// expired token closes the connection only at its next request, because clients
    /// re-authenticate just before they send one (KIP-368).
    pub(crate) fn revoked(&self) -> impl Future<Output = Ended> + use<> {
        revoked(self.gateway.broker.door().clone(), self.client.subscribe())
    }

    /// Whether the client is authenticated.
    pub(crate) fn is_known(&self) -> bool {
        self.known.is_some()
    }

    /// Whether the next frame is a raw SASL token without a request header.
    pub(crate) fn expects_token(&self) -> bool {
        matches!(self.login, Login::UnderWay { raw: true, .. })
    }

    /// Whether authentication has failed.
    pub(crate) fn is_refused(&self) -> bool {
        matches!(self.login, Login::Refused)
    }

    /// Returns the session for the next request, and the throttle time to apply after it.
    ///
    /// # Errors
    /// The client must authenticate again.
    pub(crate) fn session(&mut self) -> Result<(Session, Duration), Ended> {
        let broker = &self.gateway.broker;
        let Some(known) = &mut self.known else {
            // Only `ApiVersions` gets here without authentication.
            let session = broker.session(self.gateway.listener.clone(), Client::anonymous());
            return Ok((session, Duration::ZERO));
        };
        let now_s = u64::try_from(known.session.wall_ms() / 1_000).unwrap_or_default();
        if known.until.is_some_and(|until| until <= now_s) {
            return Err(Ended("authentication has expired".to_owned()));
        }
        let epoch = Some(broker.door().epoch());
        if epoch != known.epoch {
            let client = broker.door().renew(known.session.client());
            let client = client.map_err(|error| Ended(error.detail))?;
            known.session = broker.session(self.gateway.listener.clone(), client);
            known.epoch = epoch;
        }
        Ok((known.session.clone(), known.session.pace()))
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
    ) -> Result<Outgoing, Ended> {
        let compact = key.request_header_version(version) >= 2;
        let frame = Frame::new(correlation_id, key.response_header_version(version));
        if key == ApiKey::SaslHandshake {
            let request: SaslHandshakeRequest =
                decode::message(bytes, version, compact).map_err(Ended)?;
            return finished(frame, version, &self.handshake(version, &request.mechanism));
        }
        let request: SaslAuthenticateRequest =
            decode::message(bytes, version, compact).map_err(Ended)?;
        let response = match self.step(&request.auth_bytes).await {
            Ok(reply) => {
                let lifetime_ms = if version >= 1 { self.lifetime_ms() } else { 0 };
                SaslAuthenticateResponse::default()
                    .with_auth_bytes(reply)
                    .with_session_lifetime_ms(lifetime_ms)
            }
            // Clients retry after a closed connection, but not after a failed authentication.
            Err(error) if error.kind == Kind::Unavailable => return Err(Ended(error.detail)),
            Err(error) => SaslAuthenticateResponse::default()
                .with_error_code(ResponseError::SaslAuthenticationFailed.code())
                .with_error_message(Some(StrBytes::from_string(error.detail))),
        };
        finished(frame, version, &response)
    }

    fn handshake(&mut self, version: i16, name: &str) -> SaslHandshakeResponse {
        let door = &self.gateway.broker.door().via(self.gateway.listener.protocol.name());
        let offered = Mechanism::offered(door);
        let chosen = offered.iter().find(|mechanism| mechanism.name() == name);
        let names = offered.iter().map(|it| StrBytes::from_static_str(it.name())).collect();
        let response = SaslHandshakeResponse::default().with_mechanisms(names);
        let Some(mechanism) = chosen else {
            return response.with_error_code(ResponseError::UnsupportedSaslMechanism.code());
        };
        let exchange = Exchange::new(door, *mechanism, self.ip());
        self.login = Login::UnderWay { exchange, raw: version == 0 };
        response
    }

    /// Handles a raw SASL token. Neither the token nor the response has a header.
    ///
    /// # Errors
    /// Authentication has failed. Closing the connection is the only way to report that.
    pub(crate) async fn token(&mut self, bytes: &Bytes) -> Result<Outgoing, Ended> {
        let reply = self.step(bytes).await.map_err(|error| Ended(error.detail))?;
        Ok(Outgoing::raw(&reply))
    }

    /// Passes a client message to the SASL mechanism and returns its reply.
    async fn step(&mut self, bytes: &Bytes) -> Result<Bytes, Error> {
        let Login::UnderWay { exchange, raw } = std::mem::replace(&mut self.login, Login::Refused)
        else {
            return Err(Error::invalid("SaslAuthenticate", "first", "SaslHandshake before it"));
        };
        match exchange.step(bytes).await? {
            Step::More { reply, exchange } => {
                self.login = Login::UnderWay { exchange, raw };
                Ok(reply)
            }
            Step::Done { reply, entry } => {
                self.admit(entry)?;
                self.login = Login::Idle;
                Ok(reply)
            }
        }
    }

    /// Returns the remaining session lifetime; 0: unlimited.
    fn lifetime_ms(&self) -> i64 {
        let Some(Known { session, until: Some(until), .. }) = &self.known else { return 0 };
        let until_ms = i64::try_from(until.saturating_mul(1_000)).unwrap_or(i64::MAX);
        until_ms.saturating_sub(session.wall_ms()).max(1)
    }
}

async fn revoked(door: Door, mut logins: watch::Receiver<Client>) -> Ended {
    loop {
        let client = logins.borrow_and_update().clone();
        tokio::select! {
            biased;
            Ok(()) = logins.changed() => {}
            error = door.revoked(&client) => return Ended(error.detail),
        }
    }
}

fn finished(mut frame: Frame, version: i16, response: &impl Encodable) -> Result<Outgoing, Ended> {
    response.encode(frame.fields(), version).map_err(|error| Ended(error.to_string()))?;
    Ok(frame.finish())
}
