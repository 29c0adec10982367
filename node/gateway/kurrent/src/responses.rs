//! Limits the bytes in a call's response channel, whose capacity counts only messages.

use std::sync::atomic::{AtomicBool, Ordering};

use prost::Message;
use tokio::sync::mpsc::{Permit, Sender};
use tonic::Status;

/// No response is queued behind one that is larger than this.
const QUEUED_BYTES_MAX: usize = 64 << 10;

/// Holds back a call's responses while a large one is queued.
#[derive(Debug, Default)]
pub(crate) struct Backpressure {
    is_last_large: AtomicBool,
}

impl Backpressure {
    /// Waits until the next response may be queued. Returns `None` if the client has disconnected.
    /// Cancel safe.
    pub(crate) async fn reserve<'a, T>(&self, sender: &'a Sender<T>) -> Option<Permit<'a, T>> {
        let is_last_large = self.is_last_large.load(Ordering::Relaxed);
        let slots = if is_last_large { sender.max_capacity() } else { 1 };
        sender.reserve_many(slots).await.ok()?.next()
    }

    pub(crate) fn send<T: Message>(&self, permit: Permit<'_, Result<T, Status>>, response: T) {
        self.is_last_large.store(response.encoded_len() > QUEUED_BYTES_MAX, Ordering::Relaxed);
        permit.send(Ok(response));
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::sync::mpsc;

    use super::*;

    #[test]
    fn nothing_is_queued_behind_a_large_response() {
        let ((sender, mut receiver), backpressure) = (mpsc::channel(16), Backpressure::default());
        let offer = |bytes: usize| {
            let permit = backpressure.reserve(&sender).now_or_never().flatten();
            permit.map(|permit| backpressure.send(permit, vec![0_u8; bytes])).is_some()
        };
        assert!(offer(1_000) && offer(1_000) && offer(1 << 20));
        for _ in 0..3 {
            assert!(!offer(0));
            assert!(receiver.try_recv().is_ok());
        }
        assert_eq!((0..20).filter(|_| offer(1_000)).count(), 16);
    }
}
