//! Waits for an exclusive queue whose owner may no longer exist, so that a client that reconnects
//! is not locked out by its own earlier connection.

use std::time::Duration;

use kontiki_broker::{Backoff, OwnerState, boxed};
use tokio::time::Instant;

use super::{AmqpError, VirtualHost};

/// The longest wait while the owner's node does not respond. Maintenance deletes the queue much
/// sooner, unless the catalog's leader still reaches that node.
const UNKNOWN_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest wait for a closing owner, which may be one of thousands on an overloaded node.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(300);
/// The longest wait of a management request, which occupies one of few permits meanwhile.
const BRIEF_TIMEOUT: Duration = Duration::from_secs(2);
const BACKOFF: Backoff = Backoff::from_millis(10, 500);

impl VirtualHost {
    /// Waits briefly for the queue `name` to be unlocked. The caller's next lookup reports a lock.
    #[boxed]
    pub async fn try_unlock(&self, name: &str) {
        let _ = tokio::time::timeout(BRIEF_TIMEOUT, self.await_unlocked(name)).await;
    }

    /// Whether this handle belongs to a connection that has ended.
    pub(crate) fn is_closing(&self) -> bool {
        self.owner.as_ref().is_some_and(|owner| owner.registration.is_closing())
    }

    /// Waits until the queue `name` is not locked by the connection that owns it now, if any.
    ///
    /// # Errors
    /// Reply code 405 as soon as that connection is known to be open, or after a timeout; 320 if
    /// the caller's own connection ends.
    #[boxed]
    pub async fn await_unlocked(&self, name: &str) -> Result<(), AmqpError> {
        let Ok(Some(queue)) = self.find(name) else { return Ok(()) };
        let owner = queue.declaration.owner.as_ref().filter(|_| !self.owns(&queue));
        let Some((node, id)) = owner else { return Ok(()) };
        let (started, mut backoff, mut state) = (Instant::now(), BACKOFF, OwnerState::Unknown);
        while self.find(name).is_ok_and(|now| now.is_some_and(|now| now.id == queue.id)) {
            if state == OwnerState::Unknown {
                state = self.session.owner_state(*node, id).await;
            }
            if self.is_closing() {
                let reason = format!("connection ended while it waited for queue '{name}'");
                return Err(AmqpError::new(AmqpError::CONNECTION_FORCED, reason));
            }
            let timeout = match state {
                OwnerState::Open => Duration::ZERO,
                OwnerState::Closing => CLOSING_TIMEOUT,
                OwnerState::Unknown => UNKNOWN_TIMEOUT,
                OwnerState::Gone => return Ok(self.discard(&queue).await?),
            };
            if !backoff.wait_before(started + timeout).await {
                return Err(self.locked_error(name));
            }
        }
        Ok(())
    }
}
