//! Starts the replay of a subscription's parked events.

use std::time::Duration;

use kontiki_broker::queues::Redrive;
use kontiki_broker::{Code, Error, Session};
use tokio::time::{Instant, sleep};

use super::subscription::Subscription;

/// The rejection of a redrive while another one is running.
const REDRIVE_UNFINISHED: Code = Code(155);
/// The longest wait for events that consumers hold. A nack has no response, so it may still be in
/// transit when its client asks for the replay.
const NACK_WAIT: Duration = Duration::from_millis(500);
/// The longest wait for events on their way to the parked queue, and for an earlier replay.
const TRANSFER_WAIT: Duration = Duration::from_secs(2);
/// The first interval between checks. It doubles, because they count toward the request quota.
const FIRST_INTERVAL: Duration = Duration::from_millis(10);

/// Starts to move parked events back to the queue, unless a replay is running. A `max` of 0 moves
/// all of them.
pub(super) async fn start(
    session: &Session,
    subscription: Subscription,
    max: u64,
) -> Result<(), Error> {
    // The replay does not depend on the right to describe the queues.
    let _ = Box::pin(wait_for_parking(session, &subscription)).await;
    let (queue, target) = (subscription.definition.parked, subscription.queue);
    let redrive = Redrive { queue, target, max, ..Redrive::default() };
    match session.start_redrive(redrive).await {
        Err(error) if error.code != REDRIVE_UNFINISHED => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Waits for the events that were just parked, because a redrive covers only stored messages.
async fn wait_for_parking(session: &Session, subscription: &Subscription) -> Result<(), Error> {
    let (started, mut interval) = (Instant::now(), FIRST_INTERVAL);
    while started.elapsed() < TRANSFER_WAIT {
        let may_be_nacked = started.elapsed() < NACK_WAIT;
        let queue = session.describe_queue(&subscription.queue).await?;
        if queue.counts.moving == 0 && (queue.counts.leased == 0 || !may_be_nacked) {
            let replays = session.redrives(&subscription.definition.parked).await?;
            if !replays.iter().any(|replay| replay.status.is_active()) {
                break;
            }
        }
        sleep(interval).await;
        interval *= 2;
    }
    Ok(())
}
