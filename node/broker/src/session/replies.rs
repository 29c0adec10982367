//! Temporary addresses at which a client receives replies to its requests. They are unguessable, so
//! using them needs no permission.

use kontiki_queues::requests::Mailbox;

use crate::session::Session;

impl Session {
    /// Opens a reply address that receives the replies sent with [`Session::reply`].
    #[must_use]
    pub fn mailbox(&self) -> Mailbox {
        self.services.queues.mailbox()
    }

    /// Whether a client is waiting for replies at this address.
    pub async fn is_awaited(&self, reply_to: &str) -> bool {
        self.services.queues.is_awaited(reply_to).await
    }
}
