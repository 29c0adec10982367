//! Converts broker errors to HTTP responses: a status code and a plain-text message.

use http::{HeaderValue, Response, StatusCode, header};
use kontiki_broker::{Code, Error, Kind};

use crate::endpoint::{TEXT, build_response};

/// Authentication challenge that makes a browser prompt for a user name and password.
const CHALLENGE: &str = "Basic realm=\"Kontiki\", charset=\"UTF-8\"";

pub(crate) fn error_response(error: &Error) -> Response<String> {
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
    let mut response = build_response(status, TEXT, format!("{}\n", error.detail));
    let headers = response.headers_mut();
    if status == StatusCode::UNAUTHORIZED {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(CHALLENGE));
    }
    if error.retry_after_ms > 0 {
        headers.insert(header::RETRY_AFTER, error.retry_after_ms.div_ceil(1_000).into());
    }
    response
}
