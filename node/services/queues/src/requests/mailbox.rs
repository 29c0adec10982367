//! A temporary reply address for AMQP's direct reply-to. It accepts any number of replies from any
//! node, and keeps them in memory only.

use std::sync::Arc;

use kontiki_base::memory::Share;
use kontiki_records::Header;
use tokio::sync::mpsc;

use crate::messages::address::Address;
use crate::requests::callers::{PROBE, ReplyMessage, Token};
use crate::state::Queues;

/// A reply address on this node and its buffered replies. The address is valid until dropped.
pub struct Mailbox {
    queues: Arc<Queues>,
    token: Token,
    replies: mpsc::Receiver<(ReplyMessage, Share)>,
}

impl Mailbox {
    /// Returns the address to use as `reply_to`.
    pub fn address(&self) -> String {
        Address::Caller { node: self.queues.node.id, token: self.token }.to_string()
    }

    /// Waits for the next reply. Dropping this future loses none.
    pub async fn next(&mut self) -> ReplyMessage {
        self.replies.recv().await.expect("the sender is kept until the mailbox is dropped").0
    }
}

impl Drop for Mailbox {
    fn drop(&mut self) {
        self.queues.callers.close(self.token);
    }
}

impl Queues {
    /// Opens a reply address on this node. The caller must bound the number of open addresses.
    #[must_use]
    pub fn mailbox(self: &Arc<Self>) -> Mailbox {
        let token = self.node.random();
        let replies = self.callers.open(token, Arc::clone(&self.node.memory));
        Mailbox { queues: Arc::clone(self), token, replies }
    }

    /// Whether a client is waiting for replies at this address.
    pub async fn is_awaited(&self, reply_to: &str) -> bool {
        let Ok(Address::Caller { node, token }) = Address::parse(reply_to) else { return false };
        let probe =
            ReplyMessage { headers: vec![Header::new(PROBE, "")], ..ReplyMessage::default() };
        self.message(node, token, probe).await.is_ok()
    }
}
