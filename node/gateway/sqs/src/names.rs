//! Names, URLs, ARNs and IDs of queues, topics and messages.

use std::borrow::Cow;

use kontiki_broker::access::policy::is_account;
use md5::{Digest as _, Md5};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use uuid::Uuid;

use crate::fault::{Code, Fault, truncated};
use crate::options::Options;

/// The name suffix of FIFO queues and topics.
pub(crate) const FIFO_SUFFIX: &str = ".fifo";
/// All characters except the unreserved ones of RFC 3986.
pub(crate) const RESERVED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Whether `name` consists of 1 to `max` letters, digits, hyphens and underscores.
pub(crate) fn is_identifier(name: &str, max: usize) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    (1..=max).contains(&name.len()) && name.bytes().all(allowed)
}

/// Whether `name` is valid and has the `.fifo` suffix if and only if `fifo` is set. The suffix
/// counts toward `max`.
pub(crate) fn is_valid_name(name: &str, fifo: bool, max: usize) -> bool {
    let stem = if fifo { name.strip_suffix(FIFO_SUFFIX) } else { Some(name) };
    name.len() <= max && stem.is_some_and(|stem| is_identifier(stem, max))
}

/// Whether a request path ends like a queue URL, with an account and a name.
pub(crate) fn is_queue_path(path: &str) -> bool {
    path.trim_end_matches('/').rsplit('/').nth(1).is_some_and(is_account)
}

/// Derives a deterministic UUID from a namespace and a name.
pub(crate) fn uuid(namespace: &[u8], name: &[u8]) -> Uuid {
    let digest = Md5::new().chain_update(namespace).chain_update([0]).chain_update(name).finalize();
    uuid::Builder::from_md5_bytes(digest.into()).into_uuid()
}

impl Options {
    /// Returns the ARN of a queue (`sqs`) or topic (`sns`).
    pub(crate) fn arn(&self, service: &str, name: &str) -> String {
        format!("arn:aws:{service}:{}:{}:{name}", self.region, self.account)
    }

    /// Extracts the name from an ARN of this account. The region is ignored, because applications
    /// use their own.
    pub(crate) fn name_in_arn<'a>(&self, service: &str, arn: &'a str) -> Result<&'a str, String> {
        match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
            ["arn", _, of, _, account, name] if of == service && account == self.account => {
                Ok(name)
            }
            _ => Err(format!("Must be an ARN such as {}", self.arn(service, "NAME"))),
        }
    }

    /// Returns a queue's URL. The name is escaped, because other protocols allow any queue name.
    pub(crate) fn queue_url(&self, origin: &str, name: &str) -> String {
        format!("{origin}/{}/{}", self.account, utf8_percent_encode(name, RESERVED))
    }

    /// Extracts the queue name from a URL or path. The host is ignored, because a cluster has many.
    pub(crate) fn name_in_url<'a>(&self, url: &'a str) -> Result<Cow<'a, str>, Fault> {
        let path = match url.split_once("://") {
            Some((_, rest)) => rest.split_once('/').map_or("", |(_, path)| path),
            None => url,
        };
        let mut segments = path.trim_end_matches('/').rsplit('/');
        let name = percent_decode_str(segments.next().unwrap_or_default()).decode_utf8();
        if segments.next().is_some_and(|owner| is_account(owner) && owner != self.account) {
            return Err(self.wrong_account_error());
        }
        name.ok().filter(|name| !name.is_empty()).ok_or_else(|| {
            let url = truncated(url);
            Code::InvalidAddress.with(format!("The address {url} is not valid for this endpoint."))
        })
    }

    pub(crate) fn wrong_account_error(&self) -> Fault {
        Code::QueueDoesNotExist.with(format!(
            "The specified queue does not exist. All queues are in account {} (sqs.account).",
            self.account
        ))
    }
}
