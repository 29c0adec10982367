//! Builds HTTP responses. None may be cached.

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};

pub(crate) const JSON: &str = "application/json";
pub(crate) const TEXT: &str = "text/plain; charset=utf-8";

pub(crate) fn build_response(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<Bytes> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Redirects to a URL or path, which must be percent-encoded.
pub(crate) fn redirect(location: &str) -> Response<Bytes> {
    let mut response = build_response(StatusCode::SEE_OTHER, TEXT, "");
    let location = HeaderValue::try_from(location).expect("a URL is printable ASCII");
    response.headers_mut().insert(header::LOCATION, location);
    response
}
