//! Reply addresses: the text in a request that routes its reply from any node.
//!
//! * `node:2:000102030405060708090a0b0c0d0e0f`: the caller that waits on node 2 with that token
//! * `queue:answers`: the queue named `answers`

use std::fmt;

use kontiki_base::{Code, Error, Kind};
use kontiki_records::Header;
use kontiki_storage::id::NodeId;

use crate::messages::message::EXPIRES_AT;

/// Request header with the reply address.
pub const REPLY_TO: &str = "kontiki.reply-to";

/// The destination of a reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    /// A caller that is waiting for the reply.
    Caller {
        /// The node on which the caller waits.
        node: NodeId,
        /// A random token by which `node` finds the caller that waits for the reply.
        token: [u8; 16],
    },
    /// A reply queue.
    Queue(String),
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Caller { node, token } => {
                write!(f, "node:{}:{:032x}", node.0, u128::from_be_bytes(*token))
            }
            Self::Queue(name) => write!(f, "queue:{name}"),
        }
    }
}

impl Address {
    /// Parses an address.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let found = match text.split_once(':') {
            Some(("queue", name)) if !name.is_empty() => Some(Self::Queue(name.to_owned())),
            Some(("node", rest)) => caller(rest),
            Some(_) | None => None,
        };
        found.ok_or_else(|| {
            let shown: String = text.chars().take(64).collect();
            let detail = format!(
                "reply_to is {shown:?}, which is not a valid address: pass the request's \
                 kontiki.reply-to header unchanged, or use queue:NAME"
            );
            Error::new(Kind::Invalid, Code::INVALID_FIELD, detail)
        })
    }
}

/// Returns when the sender of a request message stops waiting for the reply, in milliseconds
/// since 1970. Returns `None` if no caller waits for a reply to the message.
pub fn caller_deadline(headers: &[Header]) -> Option<i64> {
    let text = |name: &str| {
        let header = headers.iter().rev().find(|header| header.name == name.as_bytes())?;
        std::str::from_utf8(header.value.as_deref()?).ok()
    };
    match Address::parse(text(REPLY_TO)?) {
        Ok(Address::Caller { .. }) => text(EXPIRES_AT)?.parse().ok(),
        Ok(Address::Queue(_)) | Err(_) => None,
    }
}

fn caller(text: &str) -> Option<Address> {
    let (node, token) = text.split_once(':')?;
    let digits = |text: &str, wanted: fn(u8) -> bool| text.bytes().all(wanted);
    let lower_hex = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    if token.len() != 32 || !digits(token, lower_hex) {
        return None;
    }
    if node.starts_with('0') || !digits(node, |byte| byte.is_ascii_digit()) {
        return None;
    }
    let node = NodeId(node.parse().ok()?);
    let token = u128::from_str_radix(token, 16).ok()?.to_be_bytes();
    Some(Address::Caller { node, token })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_frozen() {
        let token = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 255];
        let text = "node:2:000102030405060708090a0b0c0d0eff";
        let address = Address::Caller { node: NodeId(2), token };
        assert_eq!(address.to_string(), text);
        assert_eq!(Address::parse(text), Ok(address));
        let address = Address::Queue("answers".to_owned());
        assert_eq!(address.to_string(), "queue:answers");
        assert_eq!(Address::parse("queue:answers"), Ok(address));
    }

    #[test]
    fn an_invalid_address_is_rejected() {
        let token = "000102030405060708090a0b0c0d0e0f";
        for wrong in [
            "",
            "answers",
            "queue:",
            "topic:answers",
            "node:2",
            "node::000102030405060708090a0b0c0d0e0f",
            &format!("node:2:{}", &token[1..]),
            &format!("node:2:{token}0"),
            &format!("node:2:{}", token.to_uppercase()),
            &format!("node:2:+{}", &token[1..]),
            &format!("node:02:{token}"),
            &format!("node:0:{token}"),
            &format!("node:+2:{token}"),
            &format!("node:4294967296:{token}"),
            &format!(" node:2:{token}"),
            "ü:ü",
        ] {
            let error = Address::parse(wrong).unwrap_err();
            assert_eq!((error.kind, error.code), (Kind::Invalid, Code::INVALID_FIELD), "{wrong}");
            assert!(error.detail.starts_with("reply_to is "), "{error}");
        }
    }
}
