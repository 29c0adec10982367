//! Parses the credentials in a request's `authorization` header (RFC 7617, RFC 6750).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::AUTHORIZATION;
use kontiki_broker::access::Credentials;
use kontiki_broker::{Code, Error, Kind};

use crate::line::Line;

/// The credentials in an `authorization` header.
pub enum Authorization {
    /// The request has no such header.
    Nothing,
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
    pub fn of(headers: &http::HeaderMap) -> Result<Self, Error> {
        let Some(header) = headers.get(AUTHORIZATION) else { return Ok(Self::Nothing) };
        let wrong = || {
            let expected = "Basic with Base64-encoded user:password, or Bearer with a token";
            let detail = format!("invalid authorization header: expected {expected}");
            Error::new(Kind::Denied, Code::NOT_AUTHENTICATED, detail)
        };
        let text = header.to_str().map_err(|_| wrong())?;
        let (scheme, rest) = text.split_once(' ').ok_or_else(wrong)?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Ok(Self::Token(rest.trim().to_owned()));
        }
        if !scheme.eq_ignore_ascii_case("basic") {
            return Err(wrong());
        }
        let decoded = STANDARD.decode(rest.trim()).map_err(|_| wrong())?;
        let text = String::from_utf8(decoded).map_err(|_| wrong())?;
        let (name, password) = text.split_once(':').ok_or_else(wrong)?;
        Ok(Self::Password(name.to_owned(), password.to_owned()))
    }

    /// Returns the credentials to authenticate with. The connection's client certificate is used
    /// only if the request has no header.
    #[must_use]
    pub fn credentials<'a>(&'a self, line: &'a Line) -> Credentials<'a> {
        match (self, line.certificate()) {
            (Self::Password(name, password), _) => Credentials::Password { name, password },
            (Self::Token(token), _) => Credentials::Token(token),
            (Self::Nothing, Some(name)) => Credentials::Certificate(name),
            (Self::Nothing, None) => Credentials::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(header: Option<&str>) -> Result<Authorization, Error> {
        let mut headers = http::HeaderMap::new();
        header.map(|header| {
            headers.insert(AUTHORIZATION, header.parse().expect("a valid header value"))
        });
        Authorization::of(&headers)
    }

    #[test]
    fn a_header_says_who_calls() {
        assert!(matches!(said(None), Ok(Authorization::Nothing)));
        let basic = format!("basic {}", STANDARD.encode("ann:a:b"));
        let password = said(Some(&basic));
        assert!(matches!(password, Ok(Authorization::Password(n, p)) if n == "ann" && p == "a:b"));
        let token = said(Some("Bearer x.y.z"));
        assert!(matches!(token, Ok(Authorization::Token(token)) if token == "x.y.z"));
    }

    #[test]
    fn what_cannot_be_read_is_refused_and_not_repeated() {
        for header in ["Basic secret", "secret", "Digest secret", "Basic c2VjcmV0"] {
            let error = said(Some(header)).err().expect("the header is invalid");
            assert_eq!(error.code, Code::NOT_AUTHENTICATED);
            assert!(!error.detail.contains("secret"), "{error}");
        }
    }

    #[test]
    fn a_header_counts_before_a_certificate() {
        let line = Line::default();
        let token = Authorization::Token("t".to_owned());
        assert!(matches!(token.credentials(&line), Credentials::Token("t")));
        assert!(matches!(Authorization::Nothing.credentials(&line), Credentials::Nothing));
    }
}
