//! The SASL mechanisms and their message exchanges.

use std::net::IpAddr;

use bytes::Bytes;
use kontiki_broker::access::{AuthenticatedClient, Authenticator, Credentials, Scram, ScramHash};
use kontiki_broker::{Code, Error, Kind};

/// A SASL mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mechanism {
    /// User name and cleartext password (RFC 4616).
    Plain,
    /// Challenge-response proof of the password (RFC 5802).
    Scram(ScramHash),
    /// A bearer token (RFC 7628).
    Token,
}

impl Mechanism {
    /// Returns the mechanisms that this node supports.
    pub(super) fn supported(authenticator: &Authenticator) -> Vec<Self> {
        let always = [Self::Plain, Self::Scram(ScramHash::Sha256), Self::Scram(ScramHash::Sha512)];
        always.into_iter().chain(authenticator.accepts_tokens().then_some(Self::Token)).collect()
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(ScramHash::Sha256) => "SCRAM-SHA-256",
            Self::Scram(ScramHash::Sha512) => "SCRAM-SHA-512",
            Self::Token => "OAUTHBEARER",
        }
    }
}

/// A SASL exchange that is waiting for the next client message.
pub(super) struct SaslExchange {
    authenticator: Authenticator,
    from: Option<IpAddr>,
    mechanism: Mechanism,
    /// The SCRAM state, after the first message.
    scram: Option<Box<Scram>>,
}

/// The result of processing a client message.
pub(super) enum Step {
    /// Another client message is required.
    More { reply: Bytes, exchange: SaslExchange },
    /// The client is authenticated.
    Done { reply: Bytes, entry: AuthenticatedClient },
}

impl SaslExchange {
    pub(super) fn new(
        authenticator: &Authenticator,
        mechanism: Mechanism,
        from: Option<IpAddr>,
    ) -> Self {
        Self { authenticator: authenticator.clone(), from, mechanism, scram: None }
    }

    /// Processes a client message.
    pub(super) async fn step(self, message: &Bytes) -> Result<Step, Error> {
        let Self { authenticator, from, mechanism, scram } = self;
        let credentials = match (mechanism, scram) {
            (Mechanism::Scram(_), Some(scram)) => {
                let (reply, entry) = scram.finish(message)?;
                return Ok(Step::Done { reply: reply.into(), entry });
            }
            (Mechanism::Scram(hash), None) => {
                let (reply, scram) = Scram::begin(&authenticator, hash, from, message)?;
                let exchange =
                    Self { authenticator, from, mechanism, scram: Some(Box::new(scram)) };
                return Ok(Step::More { reply: reply.into(), exchange });
            }
            (Mechanism::Plain, _) => {
                let (name, password) = parse_plain(message)?;
                Credentials::Password { name, password }
            }
            (Mechanism::Token, _) => Credentials::Token(parse_bearer(message)?),
        };
        let entry = authenticator.authenticate(credentials, from).await?;
        Ok(Step::Done { reply: Bytes::new(), entry })
    }
}

fn malformed(expected: &str) -> Error {
    let detail = format!("malformed SASL message: expected {expected}");
    Error::new(Kind::Denied, Code::NOT_AUTHENTICATED, detail)
}

/// Parses a PLAIN message into user name and password. The authorization identity must be empty or
/// equal to the user name.
fn parse_plain(message: &[u8]) -> Result<(&str, &str), Error> {
    let expected = "a user name and a password, each preceded by a NUL byte";
    let text = std::str::from_utf8(message).map_err(|_| malformed(expected))?;
    let mut parts = text.splitn(3, '\0');
    match (parts.next(), parts.next(), parts.next()) {
        (Some(authzid), Some(name), Some(password)) if authzid.is_empty() || authzid == name => {
            Ok((name, password))
        }
        _ => Err(malformed(expected)),
    }
}

/// Extracts the token from the `auth` field of an OAUTHBEARER message. Fields are separated by
/// `0x01`.
fn parse_bearer(message: &[u8]) -> Result<&str, Error> {
    let text = std::str::from_utf8(message).ok();
    let field = text.and_then(|text| text.split('\x01').find_map(|it| it.strip_prefix("auth=")));
    let token = field.and_then(|field| field.split_once(' '));
    let token = token.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    token.map(|(_, token)| token.trim()).ok_or_else(|| malformed("auth=Bearer followed by a token"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_accepts_only_well_formed_messages() {
        assert_eq!(parse_plain(b"\0ann\0a:b").expect("the message is valid"), ("ann", "a:b"));
        assert_eq!(
            parse_plain(b"ann\0ann\0x").expect("the authorization identity matches"),
            ("ann", "x")
        );
        for bad in [&b"bob\0ann\0x"[..], b"ann", b"\0ann", b"\0\xff\0x"] {
            assert!(parse_plain(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn the_bearer_token_is_read_from_the_auth_field() {
        let message = b"n,a=ann,\x01host=one\x01port=9092\x01auth=Bearer x.y.z\x01\x01";
        assert_eq!(parse_bearer(message).expect("the message has a token"), "x.y.z");
        assert!(parse_bearer(b"n,,\x01auth=Basic x\x01\x01").is_err());
        assert!(parse_bearer(b"n,,\x01\x01").is_err());
    }
}
