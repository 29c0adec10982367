//! Who a client is: nobody has to say where access isn't restricted, a certificate says it, or a
//! login with SASL does, whose mechanisms are in `sasl`.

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

/// The APIs of this folder.
pub(crate) const APIS: &[Row] = &[
    Row::of::<ApiVersions>(),
    Row::of_login(ApiKey::SaslHandshake, (0, 1)),
    Row::of_login(ApiKey::SaslAuthenticate, (0, 2)),
];

/// Somebody who has been let in.
struct Known {
    session: Session,
    /// What they may do was looked up in this state of users, roles and rules.
    epoch: Option<u64>,
    /// They have to log in again then: seconds since 1970.
    until: Option<u64>,
}

/// How far a login has come.
enum Login {
    /// There is none under way.
    Idle,
    /// `raw`: old clients send what belongs to it without a header.
    UnderWay { exchange: Exchange, raw: bool },
    /// It has failed: nothing more is read.
    Refused,
}

/// Whoever is on a connection.
pub(crate) struct Caller {
    gateway: Arc<Gateway>,
    line: Line,
    known: Option<Known>,
    login: Login,
    /// The latest login, for [`Caller::revoked`].
    client: watch::Sender<Client>,
}

impl Caller {
    /// Somebody who has just connected.
    ///
    /// # Errors
    /// They have as many connections as they may, or their certificate is of no use.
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

    /// Where it is connected from.
    pub(crate) fn from(&self) -> Option<SocketAddr> {
        self.line.from()
    }

    fn admit(&mut self, entry: Entry) -> Result<(), Error> {
        self.line.belongs_to(&entry.client)?;
        self.client.send_replace(entry.client.clone());
        let session = self.gateway.broker.session(self.gateway.listener.clone(), entry.client);
        // The rights may have changed since they were looked up.
        self.known = Some(Known { session, epoch: None, until: entry.until });
        Ok(())
    }

    /// Resolves when the user is locked or deleted, or the credential is deleted or replaced. An
    /// expired token closes the connection only at its next request, because clients
    /// re-authenticate just before they send one (KIP-368).
    pub(crate) fn revoked(&self) -> impl Future<Output = Ended> + use<> {
        revoked(self.gateway.broker.door().clone(), self.client.subscribe())
    }

    /// Whether it has proved to be somebody.
    pub(crate) fn is_known(&self) -> bool {
        self.known.is_some()
    }

    /// Whether the next bytes belong to a login, and have no header.
    pub(crate) fn expects_token(&self) -> bool {
        matches!(self.login, Login::UnderWay { raw: true, .. })
    }

    /// Whether a login has failed.
    pub(crate) fn is_refused(&self) -> bool {
        matches!(self.login, Login::Refused)
    }

    /// The session for the next request, and how long the client has to pause after it.
    ///
    /// # Errors
    /// It has to log in again.
    pub(crate) fn session(&mut self) -> Result<(Session, Duration), Ended> {
        let broker = &self.gateway.broker;
        let Some(known) = &mut self.known else {
            // Only `ApiVersions` comes as far as here without a login.
            let session = broker.session(self.gateway.listener.clone(), Client::anonymous());
            return Ok((session, Duration::ZERO));
        };
        let now_s = u64::try_from(known.session.wall_ms() / 1_000).unwrap_or_default();
        if known.until.is_some_and(|until| until <= now_s) {
            return Err(Ended("its login is no longer valid".to_owned()));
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

    /// A request of a login.
    ///
    /// # Errors
    /// It can't be read.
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

    /// What belongs to a login of an old client: without a header, and so is the answer.
    ///
    /// # Errors
    /// The login has failed: there is no other way to say so than to close the connection.
    pub(crate) async fn token(&mut self, bytes: &Bytes) -> Result<Outgoing, Ended> {
        let reply = self.step(bytes).await.map_err(|error| Ended(error.detail))?;
        Ok(Outgoing::raw(&reply))
    }

    /// What the mechanism says to what the client has sent.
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

    /// How long the login is valid; 0 is for ever.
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
