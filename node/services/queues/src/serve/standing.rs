//! Serves a [standing receive](kontiki_shards::standing) on its queue's leader.

use std::pin::pin;
use std::time::Duration;

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::outbox::release_if_slow;
use kontiki_shards::standing::{Credit, DeliverySender};
use kontiki_shards::wire::Response;
use kontiki_storage::id::PartitionId;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::link;
use super::records::{MessageRecords, load, postponement_ms, to_delivered};
use crate::consumers::detached_error;
use crate::delivery::dispatcher::PendingReceive;
use crate::delivery::leased::LeaseGuard;
use crate::state::Queues;

struct StandingReceive<'a> {
    reading: &'a ReadContext<'a>,
    queue: PartitionId,
    deliveries: DeliverySender,
    /// Leases that are not sent yet, in their order.
    unsent: LeaseGuard,
    /// When those leases were ready, and their consumer had room.
    ready_at: Instant,
    queues: &'a Queues,
    receive: PendingReceive,
    sent: u64,
    /// Leases whose messages were deleted before they were read. They use no credit.
    skipped: u64,
    has_delivered: bool,
}

/// Delivers messages until the receive ends, or only `once`.
pub(super) async fn serve(
    queues: &Queues,
    reading: &ReadContext<'_>,
    queue: PartitionId,
    receive: PendingReceive,
    deliveries: DeliverySender,
    once: bool,
    until: Instant,
) -> Result<ReadOutput, Error> {
    let (unsent, sent, skipped, has_delivered) = (receive.guard(Vec::new()), 0, 0, false);
    let mut standing = StandingReceive {
        reading,
        queue,
        deliveries,
        unsent,
        ready_at: reading.started,
        queues,
        receive,
        sent,
        skipped,
        has_delivered,
    };
    let served = timeout_at(reading.deadline, standing.run(once, until)).await;
    let has_leases = !standing.unsent.grants().is_empty() || standing.receive.has_outstanding();
    let has_delivered = standing.has_delivered;
    drop(standing);
    let result = match served.unwrap_or_else(|_| Err(detached_error())) {
        Ok(()) => super::empty_response(reading, until).await,
        Err(error) => Err(error),
    };
    let Err(error) = &result else { return result };
    // The router retries a receive after a move or a failover. The consumer's credit counts from
    // the first attempt, so a retry could deliver the same amount again. A receive that has
    // delivered messages therefore ends with an empty response instead of such an error.
    // `NO_QUORUM` is not retried, because the attempt has already waited for a quorum.
    let is_repeated = error.is_moved() || error.is_failover() && error.code != Code::NO_QUORUM;
    if has_leases && (is_repeated || error.kind == Kind::Throttled) {
        // Later leases must not overtake these, so make the consumer's node return them all.
        sleep(Duration::from_millis(error.retry_after_ms.into())).await;
        return Err(detached_error());
    }
    if is_repeated && has_delivered { Ok(Response::Received(Vec::new()).into()) } else { result }
}

impl StandingReceive<'_> {
    async fn run(&mut self, once: bool, until: Instant) -> Result<(), Error> {
        while !(once && self.has_delivered) {
            let credit = self.deliveries.credit();
            let limit = credit.limit.saturating_add(self.skipped);
            let (has_unsent, has_room) =
                (!self.unsent.grants().is_empty(), self.deliveries.has_room());
            self.receive.grant(Credit { limit, ..credit }, self.sent + self.skipped, !has_room);
            // A consumer that stops reading must not delay others.
            self.unsent.turns.retain(|_| has_room);
            if has_unsent && has_room {
                self.deliver().await?;
                continue;
            }
            tokio::select! {
                biased;
                leases = self.receive.next(), if !has_unsent => {
                    let Some(leases) = leases? else { return Ok(()) };
                    (self.unsent, self.ready_at) = (leases, Instant::now());
                    if self.unsent.grants().is_empty() {
                        self.deliver().await?;
                    }
                }
                () = sleep_until(until), if has_unsent => return Err(detached_error()),
                is_open = self.deliveries.credit_changed() => {
                    is_open.then_some(()).ok_or_else(detached_error)?;
                    self.ready_at = Instant::now();
                }
            }
        }
        Ok(())
    }

    /// Sends the first unsent messages, as many as fit in a response; none for an empty refill.
    async fn deliver(&mut self) -> Result<(), Error> {
        let (count, MessageRecords { messages, payloads, .. }) = self.load_first().await?;
        if let Some(flow) = self.receive.flow()
            && !link::spend_turns(self.queues, self.queue, &mut self.unsent, count, &payloads)
        {
            // The turns of its later leases could otherwise fill the backlog.
            self.receive.stall();
            // After this error, the consumer's node returns the leases that it has not seen.
            let has_turn = link::wait_for_turn(flow, &payloads, self.ready_at).await;
            has_turn.then_some(()).ok_or_else(detached_error)?;
        }
        let (sent, response) = (messages.len(), Response::Received(messages).encode());
        if !self.deliveries.send(response, payloads).await {
            return Err(detached_error());
        }
        self.unsent.hand_over_first(count);
        (self.sent, self.skipped) = (self.sent + sent as u64, self.skipped + (count - sent) as u64);
        self.has_delivered = true;
        Ok(())
    }

    /// Reads the messages of the first unsent leases, and returns the number of those leases. The
    /// consumer's node reports only the last lease that it has seen, so none may be left out.
    async fn load_first(&mut self) -> Result<(usize, MessageRecords), Error> {
        let (reading, queue) = (self.reading, self.queue);
        let limit = link::response_bytes_max(reading, self.receive.flow(), &self.unsent);
        let mut wanted = self.unsent.grants().len();
        loop {
            let delivered = self.unsent.grants()[..wanted].iter().map(to_delivered).collect();
            let loading = load(reading, queue, delivered, Some(limit));
            let release = || {
                self.receive.stall();
                self.unsent.turns.clear();
            };
            let loaded = release_if_slow(pin!(loading), release).await;
            let grants = &self.unsent.grants()[..wanted];
            if !loaded.as_ref().is_ok_and(|it| it.messages.len() == grants.len()) {
                reading.check_hosted([queue]).await?;
            }
            let mut records = loaded?;
            if records.left.is_none() && records.damage.is_none() {
                return Ok((grants.len(), records));
            }
            let pairs = records.messages.iter().zip(grants);
            let count = pairs.take_while(|(message, grant)| message.lease == grant.lease).count();
            if count > 0 {
                records.messages.truncate(count);
                return Ok((count, records));
            }
            if grants.len() > 1 {
                wanted = 1;
                continue;
            }
            let (offsets, error) = records.damage.ok_or_else(detached_error)?;
            let delay_ms = postponement_ms(reading, queue, offsets.start, &error).ok_or(error)?;
            let leases = std::mem::replace(&mut self.unsent, self.receive.guard(Vec::new()));
            Box::pin(leases.postpone(offsets, delay_ms, reading.deadline)).await?;
            return Err(detached_error());
        }
    }
}
