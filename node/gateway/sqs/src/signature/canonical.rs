//! The SigV4 canonical request, which both client and node hash.

use bytes::Bytes;
use http::request::Parts;
use percent_encoding::percent_encode;
use ring::digest;

use crate::names::RESERVED;
use crate::wire::query::pairs;
use crate::wire::text::hex;

/// The only unsigned parameter of a presigned URL.
pub(super) const SIGNATURE: &str = "X-Amz-Signature";

/// Builds the canonical request. The body is always hashed here, because the client's
/// `X-Amz-Content-Sha256` cannot be trusted.
pub(super) fn request(head: &Parts, signed: &str, body: &[u8]) -> Vec<u8> {
    let (path, query) = (path(head.uri.path()), query(head.uri.query().unwrap_or_default()));
    let mut out = format!("{}\n{path}\n{query}\n", head.method).into_bytes();
    for name in signed.split(';') {
        let values = head.headers.get_all(name).iter().map(|value| {
            let words = value.as_bytes().split(u8::is_ascii_whitespace);
            words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(&b' ')
        });
        let values = values.collect::<Vec<_>>().join(&b',');
        [name.as_bytes(), b":", &values, b"\n"].iter().for_each(|part| out.extend(*part));
    }
    let body = hex(digest::digest(&digest::SHA256, body));
    out.extend(format!("\n{signed}\n{body}").as_bytes());
    out
}

/// Returns the canonical path: empty and dot segments removed, and percent-encoded a second time.
fn path(sent: &str) -> String {
    let mut segments = Vec::new();
    for segment in sent.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            _ => segments.push(escape(segment.as_bytes())),
        }
    }
    let end = if sent.ends_with('/') && !segments.is_empty() { "/" } else { "" };
    format!("/{}{end}", segments.join("/"))
}

fn query(sent: &str) -> String {
    let sent = Bytes::copy_from_slice(sent.as_bytes());
    let signed = pairs(&sent).filter(|(name, _)| name != SIGNATURE);
    let mut all: Vec<_> = signed.map(|(name, value)| [escape(&name), escape(&value)]).collect();
    all.sort_unstable();
    all.iter().map(|pair| pair.join("=")).collect::<Vec<_>>().join("&")
}

fn escape(bytes: &[u8]) -> String {
    percent_encode(bytes, RESERVED).to_string()
}
