//! Parses the credentials in a request's `authorization` header (RFC 7617, RFC 6750).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::AUTHORIZATION;
use kontiki_broker::access::Credentials;
use kontiki_broker::{Code, Error, Kind};

use crate::peer_info::PeerInfo;

/// The credentials in an `authorization` header.
pub enum Authorization {
    /// The request has no `authorization` header.
    Absent,
    /// A user name and a password, from the `Basic` scheme.
    Password(String, String),
    /// A bearer token.
    Token(String),
}

impl Authorization {
    /// Parses the `authorization` header.
    ///
    /// # Errors
    /// The header is not valid `Basic` or `Bearer`. The error omits its value, which may be a
    /// secret.
    pub fn from_headers(headers: &http::HeaderMap) -> Result<Self, Error> {
        let Some(header) = headers.get(AUTHORIZATION) else { return Ok(Self::Absent) };
        let invalid = || {
            let expected = "Basic with Base64-encoded user:password, or Bearer with a token";
            let detail = format!("invalid authorization header: expected {expected}");
            Error::new(Kind::Denied, Code::NOT_AUTHENTICATED, detail)
        };
        let text = header.to_str().map_err(|_| invalid())?;
        let (scheme, rest) = text.split_once(' ').ok_or_else(invalid)?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Ok(Self::Token(rest.trim().to_owned()));
        }
        if !scheme.eq_ignore_ascii_case("basic") {
            return Err(invalid());
        }
        let decoded = STANDARD.decode(rest.trim()).map_err(|_| invalid())?;
        let text = String::from_utf8(decoded).map_err(|_| invalid())?;
        let (name, password) = text.split_once(':').ok_or_else(invalid)?;
        Ok(Self::Password(name.to_owned(), password.to_owned()))
    }

    /// Returns the credentials to authenticate with. The connection's client certificate is used
    /// only if the request has no `authorization` header.
    pub fn credentials<'a>(&'a self, peer_info: &'a PeerInfo) -> Credentials<'a> {
        match (self, peer_info.certificate()) {
            (Self::Password(name, password), _) => Credentials::Password { name, password },
            (Self::Token(token), _) => Credentials::Token(token),
            (Self::Absent, Some(name)) => Credentials::Certificate(name),
            (Self::Absent, None) => Credentials::Missing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(header: Option<&str>) -> Result<Authorization, Error> {
        let mut headers = http::HeaderMap::new();
        header.map(|header| {
            headers.insert(AUTHORIZATION, header.parse().expect("a valid header value"))
        });
        Authorization::from_headers(&headers)
    }

    #[test]
    fn basic_and_bearer_headers_are_parsed() {
        assert!(matches!(parse(None), Ok(Authorization::Absent)));
        let basic = format!("basic {}", STANDARD.encode("ann:a:b"));
        let password = parse(Some(&basic));
        assert!(matches!(password, Ok(Authorization::Password(n, p)) if n == "ann" && p == "a:b"));
        let token = parse(Some("Bearer x.y.z"));
        assert!(matches!(token, Ok(Authorization::Token(token)) if token == "x.y.z"));
    }

    #[test]
    fn an_invalid_header_is_rejected_without_echoing_it() {
        for header in ["Basic secret", "secret", "Digest secret", "Basic c2VjcmV0"] {
            let error = parse(Some(header)).err().expect("the header is invalid");
            assert_eq!(error.code, Code::NOT_AUTHENTICATED);
            assert!(!error.detail.contains("secret"), "{error}");
        }
    }

    #[test]
    fn a_header_takes_precedence_over_a_certificate() {
        let peer_info = PeerInfo::default();
        let token = Authorization::Token("t".to_owned());
        assert!(matches!(token.credentials(&peer_info), Credentials::Token("t")));
        assert!(matches!(Authorization::Absent.credentials(&peer_info), Credentials::Missing));
    }
}
