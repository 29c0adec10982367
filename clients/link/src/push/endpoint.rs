//! Posts one message, signed as Standard Webhooks specifies, and classifies the response.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, DATE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Method};
use kontiki_client::v1::IncomingMessage;
use reqwest::{Request, Response, Url};
use ring::hmac;

use super::headers::{self, encoded};
use super::output::Reply;
use crate::http::{cause, read_body};
use crate::now_ms;

/// A response without an output is read up to this size, so that its connection can be reused.
const IGNORED_BYTES_MAX: usize = 64 << 10;
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);

/// It does not implement `Debug`, because the URL may contain a token.
pub(super) struct Endpoint {
    pub client: reqwest::Client,
    pub url: Url,
    pub keys: Vec<hmac::Key>,
    pub authorization: Option<HeaderValue>,
    /// The content type of messages that have none.
    pub content_type: HeaderValue,
    /// Set if the link has an output.
    pub output_bytes_max: Option<usize>,
}

/// A failed request. No text in it comes from the response or the URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Failure {
    pub kind: Kind,
    pub reason: String,
    /// The delay that the endpoint has asked for, or zero.
    pub retry_after: Duration,
    /// Whether the endpoint may have crashed, which also fails the concurrent requests.
    pub is_aborted: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The endpoint blames the content of a message that holds up its FIFO group.
    Invalid,
    /// The endpoint blames the request, as many also do for a wrong secret.
    Rejected,
    /// Either can be at fault.
    Failed,
    /// The endpoint is misconfigured, unless it accepts other messages.
    Refused,
    /// The message is never at fault.
    Unavailable,
}

impl Failure {
    pub(super) fn new(kind: Kind, reason: impl Into<String>) -> Self {
        Self { kind, reason: reason.into(), retry_after: Duration::ZERO, is_aborted: false }
    }
}

/// Parses a secret in the form `whsec_BASE64`.
pub(super) fn parse_secret(text: &str) -> Result<hmac::Key, &'static str> {
    let text = text.trim();
    let bytes = BASE64.decode(text.strip_prefix("whsec_").unwrap_or(text)).ok();
    let bytes = bytes.filter(|bytes| (24..=64).contains(&bytes.len())).ok_or(
        "expected whsec_ and 24 to 64 bytes in base64: echo \"whsec_$(openssl rand -base64 32)\"",
    )?;
    Ok(hmac::Key::new(hmac::HMAC_SHA256, &bytes))
}

fn signature(keys: &[hmac::Key], id: &str, timestamp: i64, body: &[u8]) -> String {
    let (prefix, mut text) = (format!("{id}.{timestamp}."), String::new());
    for key in keys {
        let mut context = hmac::Context::with_key(key);
        context.update(prefix.as_bytes());
        context.update(body);
        text.push_str(if text.is_empty() { "v1," } else { " v1," });
        BASE64.encode_string(context.sign(), &mut text);
    }
    text
}

impl Endpoint {
    /// Returns the output, if there is one. `is_compacted` describes its destination.
    pub(super) async fn post(
        &self,
        message: &IncomingMessage,
        is_compacted: bool,
    ) -> Result<Option<Reply>, Failure> {
        let mut request = Request::new(Method::POST, self.url.clone());
        *request.headers_mut() = self.headers(message);
        *request.body_mut() = Some(message.body.clone().into());
        let mut response = self.client.execute(request).await.map_err(|error| match error {
            _ if error.is_connect() => {
                Failure::new(Kind::Unavailable, format!("connection failed: {}", cause(error)))
            }
            _ if error.is_timeout() => Failure::new(Kind::Failed, "the request timed out"),
            _ => {
                let reason = format!("the request failed: {}", cause(error));
                Failure { is_aborted: true, ..Failure::new(Kind::Failed, reason) }
            }
        })?;
        let Some(bytes_max) = self.output_bytes_max.filter(|_| response.status().is_success())
        else {
            return classify(response, !message.group.is_empty()).await.map(|()| None);
        };
        let headers = std::mem::take(response.headers_mut());
        let body = read_body(response, bytes_max).await;
        body.and_then(|body| Reply::parse(message, &headers, body, bytes_max, is_compacted))
            .map_err(|it| Failure::new(Kind::Failed, format!("failed to read the response: {it}")))
    }

    fn headers(&self, message: &IncomingMessage) -> HeaderMap {
        let first = headers::find(message, headers::FIRST_ID).map(String::from_utf8_lossy);
        let id = format!("msg_{}", first.as_deref().unwrap_or(&message.message_id));
        let timestamp = now_ms() / 1_000;
        let signature = signature(&self.keys, &id, timestamp, &message.body);
        let mut headers = headers::of(message);
        // The HTTP client omits it for an empty body, which some proxies refuse.
        headers.insert(CONTENT_LENGTH, message.body.len().into());
        headers.insert("webhook-id", encoded(id.as_bytes()));
        headers.insert("webhook-timestamp", timestamp.into());
        headers.insert("webhook-signature", signature.try_into().expect("base64 is ASCII"));
        let own =
            headers::find(message, "content-type").filter(|it| it.len() < 256 && it.is_ascii());
        let own = own.and_then(|value| HeaderValue::from_bytes(value).ok());
        headers.insert(CONTENT_TYPE, own.unwrap_or_else(|| self.content_type.clone()));
        if let Some(value) = &self.authorization {
            headers.insert(AUTHORIZATION, value.clone());
        }
        headers
    }
}

async fn classify(response: Response, is_grouped: bool) -> Result<(), Failure> {
    let text = |name| response.headers().get(name).and_then(|it| it.to_str().ok());
    // The endpoint's own clock, if it tells the time.
    let now = text(DATE).and_then(|it| httpdate::parse_http_date(it).ok());
    let delay =
        text(RETRY_AFTER).and_then(|it| retry_after(it, now.unwrap_or_else(SystemTime::now)));
    let status = response.status().as_u16();
    let _ = read_body(response, IGNORED_BYTES_MAX).await;
    let kind = match status {
        200..=299 => return Ok(()),
        413 | 422 if is_grouped => Kind::Invalid,
        400 | 413 | 422 => Kind::Rejected,
        300..=399 | 401 | 403..=405 | 410 => Kind::Refused,
        429 | 503 => Kind::Unavailable,
        _ => Kind::Failed,
    };
    Err(Failure {
        kind,
        reason: format!("HTTP status {status}"),
        retry_after: delay.unwrap_or_default(),
        is_aborted: status == 502,
    })
}

/// Parses a number of seconds or a date (RFC 9110, 10.2.3), and rounds it up to seconds.
fn retry_after(text: &str, now: SystemTime) -> Option<Duration> {
    let until_date = || {
        let left = httpdate::parse_http_date(text).ok()?.duration_since(now).ok()?;
        Some(left.as_secs() + u64::from(left.subsec_nanos() > 0))
    };
    Some(Duration::from_secs(text.parse().ok().or_else(until_date)?).min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_base64_of_at_least_24_bytes() {
        let secret = BASE64.encode([7; 32]);
        let keys = [format!("whsec_{secret}"), format!(" {secret} ")].map(|it| parse_secret(&it));
        let text = signature(&keys.map(Result::unwrap), "msg_1-0", 5, b"{}");
        let (first, second) = text.split_once(' ').unwrap();
        assert!(first == second && first.starts_with("v1,") && first.len() == 47, "{text}");
        assert!(parse_secret("whsec_c2hvcnQ=").is_err() && parse_secret("not base64").is_err());
    }

    #[test]
    fn retry_after_is_a_bounded_number_of_seconds_or_a_date() {
        let now = httpdate::parse_http_date("Sun, 06 Nov 1994 08:49:37 GMT").unwrap();
        for (text, seconds) in [
            ("7", Some(7)),
            ("9999", Some(300)),
            ("Sun, 06 Nov 1994 08:50:37 GMT", Some(60)),
            ("Sun, 06 Nov 1994 08:00:00 GMT", None),
            ("soon", None),
        ] {
            assert_eq!(retry_after(text, now), seconds.map(Duration::from_secs), "{text}");
        }
    }
}
