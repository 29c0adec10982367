//! The events that a projector has received but not yet projected.

use kontiki_client::events::EventSubscription;
use kontiki_client::v1;

use crate::Error;

/// Reading pauses at this number of events, which is also the most that a unit takes.
pub(super) const EVENTS_MAX: usize = 10_000;
/// Reading pauses at this size of the events' data and metadata.
const BYTES_MAX: usize = 8 << 20;

#[derive(Debug)]
pub(super) struct Backlog {
    subscription: EventSubscription,
    pub(super) events: Vec<v1::Event>,
    bytes: usize,
    /// All events up to this position were received or did not match.
    examined: u64,
}

impl Backlog {
    pub(super) fn new(subscription: EventSubscription, checkpoint: u64) -> Self {
        Self { subscription, events: Vec::new(), bytes: 0, examined: checkpoint }
    }

    /// Waits until there are events, or a position after `checkpoint` to commit.
    pub(super) async fn wait(&mut self, checkpoint: u64) -> Result<(), Error> {
        while self.examined <= checkpoint {
            self.receive().await?;
        }
        Ok(())
    }

    /// Removes the first `count` events, and returns the checkpoint after them.
    pub(super) fn consume(&mut self, count: usize) -> u64 {
        self.bytes -= self.events.drain(..count).map(|event| size(&event)).sum::<usize>();
        self.events.first().map_or(self.examined, |next| next.position - 1)
    }

    /// Awaits `work`, and receives further events meanwhile.
    pub(super) async fn receive_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = Box::pin(work);
        while self.events.len() < EVENTS_MAX && self.bytes < BYTES_MAX {
            tokio::select! {
                biased;
                output = &mut work => return output,
                // If the error persists, `wait` reports it.
                received = self.receive() => if received.is_err() {
                    break;
                },
            }
        }
        work.await
    }

    async fn receive(&mut self) -> Result<(), Error> {
        let response = self.subscription.next().await?;
        self.bytes += response.events.iter().map(size).sum::<usize>();
        self.events.extend(response.events);
        self.examined = self.examined.max(response.next.saturating_sub(1));
        Ok(())
    }
}

fn size(event: &v1::Event) -> usize {
    event.data.len() + event.metadata.len()
}
