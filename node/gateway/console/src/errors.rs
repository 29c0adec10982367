//! Converts broker errors to HTTP responses: a status code and a plain-text message.

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use kontiki_broker::{Code, Error, Kind};
use kontiki_gateway::http::BodyError;

use crate::body::BODY_LIMITS;
use crate::response::{TEXT, build_response};

/// Authentication challenge that makes a browser prompt for a user name and password.
const CHALLENGE: &str = "Basic realm=\"Kontiki\", charset=\"UTF-8\"";
/// Maximum length of an error message, which can quote a name as long as the request body.
const DETAIL_CHARS_MAX: usize = 4_096;

pub(crate) fn error_response(error: &Error) -> Response<Bytes> {
    let status = match error.kind {
        Kind::Denied if error.code == Code::NOT_AUTHENTICATED => StatusCode::UNAUTHORIZED,
        Kind::Denied => StatusCode::FORBIDDEN,
        Kind::Invalid => StatusCode::BAD_REQUEST,
        Kind::NotFound => StatusCode::NOT_FOUND,
        Kind::Exists | Kind::Conflict | Kind::Fenced => StatusCode::CONFLICT,
        Kind::Throttled => StatusCode::TOO_MANY_REQUESTS,
        Kind::NotLeader | Kind::Unavailable | Kind::Unknown => StatusCode::SERVICE_UNAVAILABLE,
        Kind::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    };
    let text = format!("{:.DETAIL_CHARS_MAX$}\n", error.detail);
    let mut response = build_response(status, TEXT, text);
    let headers = response.headers_mut();
    if status == StatusCode::UNAUTHORIZED {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(CHALLENGE));
    }
    if error.retry_after_ms > 0 {
        headers.insert(header::RETRY_AFTER, error.retry_after_ms.div_ceil(1_000).into());
    }
    response
}

pub(crate) fn body_error_response(error: &BodyError) -> Response<Bytes> {
    let (status, text) = match error {
        BodyError::Memory(error) => return error_response(error),
        BodyError::TooLarge => (
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("exceeds {} bytes: send less at once", BODY_LIMITS.bytes_max),
        ),
        BodyError::Timeout => (
            StatusCode::REQUEST_TIMEOUT,
            format!("did not arrive within {} s: try again", BODY_LIMITS.timeout.as_secs()),
        ),
        BodyError::Read(error) => (StatusCode::BAD_REQUEST, format!("cannot be read: {error}")),
    };
    build_response(status, TEXT, format!("the request body {text}\n"))
}
