//! Addresses that take many replies. They can't be guessed, so using one needs no right.

use kontiki_queues::requests::Mailbox;

use crate::session::Session;

impl Session {
    /// Opens an address for [`Session::reply`].
    #[must_use]
    pub fn mailbox(&self) -> Mailbox {
        self.rooms.queues.mailbox()
    }

    /// Whether somebody waits for replies at this address.
    pub async fn is_awaited(&self, reply_to: &str) -> bool {
        self.rooms.queues.is_awaited(reply_to).await
    }
}
