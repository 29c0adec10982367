//! SASL login mechanisms: PLAIN, AMQPLAIN, ANONYMOUS and EXTERNAL.

use amq_protocol::protocol::connection::StartOk;
use kontiki_broker::access::{AuthenticatedClient, Authenticator, Credentials};
use kontiki_broker::{Kind, Principal};
use kontiki_gateway::peer_info::PeerInfo;

use crate::options::Options;
use crate::topology::AmqpError;
use crate::wire::fields;

/// The user name and password that ANONYMOUS stands for, as in RabbitMQ. They are checked like any
/// others, so the mechanism admits no client that PLAIN would refuse.
const ANONYMOUS_LOGIN: (&str, &str) = ("guest", "guest");

/// Returns the mechanisms offered to a connection.
pub(super) fn mechanisms(options: &Options, peer: &PeerInfo) -> Vec<&'static str> {
    let mut offered = vec!["PLAIN"];
    offered.extend(options.amqplain.then_some("AMQPLAIN"));
    offered.push("ANONYMOUS");
    offered.extend(peer.certificate().map(|_| "EXTERNAL"));
    offered
}

/// Authenticates a client. Returns its identity and user name.
pub(super) async fn authenticate(
    authenticator: &Authenticator,
    peer: &PeerInfo,
    offered: &[&str],
    start: &StartOk,
) -> Result<(AuthenticatedClient, String), AmqpError> {
    let (mechanism, response) = (start.mechanism.as_str(), start.response.as_bytes());
    let login_error = |reason: &str| {
        let text =
            format!("Login was refused using authentication mechanism {mechanism}: {reason}");
        AmqpError::new(AmqpError::ACCESS_REFUSED, text)
    };
    if !offered.contains(&mechanism) {
        return Err(login_error(&format!("supported mechanisms: {}", offered.join(", "))));
    }
    let with_secret = |(name, secret)| (name, credentials(authenticator, name, secret));
    let presented = match mechanism {
        "EXTERNAL" => peer.certificate().map(|name| (name, Credentials::Certificate(name))),
        "AMQPLAIN" => amqplain(response).map(with_secret),
        "ANONYMOUS" => Some(with_secret(ANONYMOUS_LOGIN)),
        _ => plain(response).map(with_secret),
    };
    let (name, credentials) =
        presented.ok_or_else(|| login_error("expected a user name and a password"))?;
    let identity =
        authenticator.authenticate(credentials, peer.remote_address().map(|from| from.ip())).await;
    let identity = identity.map_err(|error| {
        // Do not report an unavailable cluster as a failed login, because clients would stop
        // reconnecting.
        if error.kind == Kind::Unavailable { error.into() } else { login_error(&error.detail) }
    })?;
    let user = match identity.client.principal() {
        Principal::Anonymous => name.to_owned(),
        Principal::User(user) => user.to_string(),
    };
    Ok((identity, user))
}

/// Interprets a secret as a token or a password. As with RabbitMQ's OAuth 2 plugin, a JWT is sent
/// as the password, with any user name.
pub(super) fn credentials<'a>(
    authenticator: &Authenticator,
    name: &'a str,
    secret: &'a str,
) -> Credentials<'a> {
    if authenticator.accepts_tokens() && secret.starts_with("eyJ") && secret.split('.').count() == 3
    {
        return Credentials::Token(secret);
    }
    Credentials::Password { name, password: secret }
}

/// Parses a PLAIN response (RFC 4616). An authorization identity other than the user is rejected.
fn plain(response: &[u8]) -> Option<(&str, &str)> {
    let (authzid, rest) = str::from_utf8(response).ok()?.split_once('\0')?;
    rest.split_once('\0').filter(|(name, _)| authzid.is_empty() || authzid == *name)
}

/// Parses an AMQPLAIN response: a field table without its length prefix.
fn amqplain(response: &[u8]) -> Option<(&str, &str)> {
    let field = |key| {
        let (_, value) = fields::entries(response).find(|(name, _)| *name == key)?;
        str::from_utf8(value.string()?).ok()
    };
    field("LOGIN").zip(field("PASSWORD"))
}
