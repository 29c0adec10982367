//! Describes the client that receives messages, for their history in a tracked queue.

use std::net::IpAddr;
use std::sync::Arc;

/// The client that makes a receive. Building it allocates nothing.
#[derive(Debug, Clone, Default)]
pub struct Recipient {
    /// The name to show instead of the consumer id, such as an AMQP consumer tag.
    pub name: Option<Arc<str>>,
    /// The authenticated user.
    pub user: Option<Arc<str>>,
    /// The name of the protocol.
    pub protocol: Option<&'static str>,
    /// The client's address.
    pub address: Option<IpAddr>,
}

impl Recipient {
    /// Returns a text such as `worker-1 (user alice, amqp, 10.0.0.7)`, without the unknown parts.
    pub(crate) fn describe(&self, consumer: &str) -> String {
        let parts = [
            self.user.as_ref().map(|user| format!("user {user}")),
            self.protocol.map(str::to_owned),
            self.address.map(|address| address.to_string()),
        ];
        let client = parts.into_iter().flatten().collect::<Vec<_>>().join(", ");
        match self.name.as_deref().unwrap_or(consumer) {
            "" => client,
            name if client.is_empty() => name.to_owned(),
            name => format!("{name} ({client})"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_parts_are_left_out() {
        let (user, address) = (Some("alice".into()), Some([10, 0, 0, 7].into()));
        let client = Recipient { name: None, user, protocol: Some("amqp"), address };
        assert_eq!(client.describe(""), "user alice, amqp, 10.0.0.7");
        let tagged = Recipient { name: Some("tag".into()), ..client };
        assert_eq!(tagged.describe("id"), "tag (user alice, amqp, 10.0.0.7)");
        assert_eq!(Recipient::default().describe("id"), "id");
    }
}
