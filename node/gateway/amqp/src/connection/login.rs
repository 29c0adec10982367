//! SASL login mechanisms: PLAIN, AMQPLAIN and EXTERNAL.

use amq_protocol::protocol::connection::StartOk;
use kontiki_broker::access::{Credentials, Door, Entry};
use kontiki_broker::{Kind, Principal};
use kontiki_gateway::line::Line;

use crate::options::Options;
use crate::topology::Refusal;
use crate::wire::fields;

/// Returns the mechanisms offered to a connection.
pub(super) fn mechanisms(options: &Options, line: &Line) -> Vec<&'static str> {
    let mut offered = vec!["PLAIN"];
    offered.extend(options.amqplain.then_some("AMQPLAIN"));
    offered.extend(line.certificate().map(|_| "EXTERNAL"));
    offered
}

/// Authenticates a client. Returns its identity and user name.
pub(super) async fn enter(
    door: &Door,
    line: &Line,
    offered: &[&str],
    start: &StartOk,
) -> Result<(Entry, String), Refusal> {
    let (mechanism, response) = (start.mechanism.as_str(), start.response.as_bytes());
    let refused = |why: &str| {
        let text = format!("Login was refused using authentication mechanism {mechanism}: {why}");
        Refusal::new(Refusal::ACCESS_REFUSED, text)
    };
    if !offered.contains(&mechanism) {
        return Err(refused(&format!("supported mechanisms: {}", offered.join(", "))));
    }
    let with_secret = |(name, secret)| (name, credentials(door, name, secret));
    let said = match mechanism {
        "EXTERNAL" => line.certificate().map(|name| (name, Credentials::Certificate(name))),
        "AMQPLAIN" => amqplain(response).map(with_secret),
        _ => plain(response).map(with_secret),
    };
    let (name, credentials) = said.ok_or_else(|| refused("expected a user name and a password"))?;
    let entry = door.enter(credentials, line.from().map(|from| from.ip())).await;
    let entry = entry.map_err(|error| {
        // Report an outage as such: clients reconnect after one, but not after a rejected login.
        if error.kind == Kind::Unavailable { error.into() } else { refused(&error.detail) }
    })?;
    let user = match entry.client.principal() {
        Principal::Anonymous => name.to_owned(),
        Principal::User(user) => user.to_string(),
    };
    Ok((entry, user))
}

/// Interprets a secret as a token or a password. As with RabbitMQ's OAuth 2 plugin, a JWT is sent
/// as the password, with any user name.
pub(super) fn credentials<'a>(door: &Door, name: &'a str, secret: &'a str) -> Credentials<'a> {
    if door.takes_tokens() && secret.starts_with("eyJ") && secret.split('.').count() == 3 {
        return Credentials::Token(secret);
    }
    Credentials::Password { name, password: secret }
}

/// Parses a PLAIN response (RFC 4616). An authorization identity other than the user is rejected.
fn plain(response: &[u8]) -> Option<(&str, &str)> {
    let (acts_for, rest) = str::from_utf8(response).ok()?.split_once('\0')?;
    rest.split_once('\0').filter(|(name, _)| acts_for.is_empty() || acts_for == *name)
}

/// Parses an AMQPLAIN response: a field table without its length prefix.
fn amqplain(response: &[u8]) -> Option<(&str, &str)> {
    let field = |wanted| {
        let (_, value) = fields::entries(response).find(|(name, _)| *name == wanted)?;
        str::from_utf8(value.string()?).ok()
    };
    field("LOGIN").zip(field("PASSWORD"))
}
