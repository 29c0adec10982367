//! The credit of a connected consumer, and the [standing receive](kontiki_shards::standing) through
//! which its node passes that credit to the leader.

use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};

use kontiki_base::Error;
use kontiki_records::Record;
use kontiki_shards::standing::{Credit, Inbox, InboxEvent};
use kontiki_shards::wire::{DeliveredMessage, PeerRequest as _, Receive, Response, call};

use crate::limits::MESSAGES_MAX;
use crate::messages::records::records_of;

/// Each change of a smaller credit is sent. A larger one may be an eighth too low on the leader.
const EXACT_CREDIT_MAX: u64 = 128;
/// Deliveries are joined until they have this many bytes.
const JOINED_BYTES: usize = 256 << 10;

/// The messages of a response, and their records.
pub(crate) type Messages = (Vec<DeliveredMessage>, Vec<Record>);

#[derive(Debug, Default)]
pub(crate) struct CreditState {
    /// The number of further messages that the consumer can take.
    credit: u32,
    standing: Option<Standing>,
    /// Whether a standing receive has ended with leases that the consumer may not have seen.
    pub(super) has_unseen: bool,
}

/// The parameters of a standing receive that follow the queue's settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StandingMode {
    /// Whether its leases describe the client.
    is_tracked: bool,
    delivers_once: bool,
}

impl StandingMode {
    pub(crate) fn of(request: &Receive) -> Self {
        let delivers_once = request.delivers_once == Some(true);
        Self { is_tracked: request.recipient.is_some(), delivers_once }
    }
}

#[derive(Debug)]
struct Standing {
    inbox: Inbox,
    mode: StandingMode,
    taken: u64,
    /// Whether something was waiting at the last check, and nothing was taken since.
    was_waiting: bool,
    /// The rest of a delivery.
    messages: VecDeque<(DeliveredMessage, Record)>,
    /// Its end, and whether messages were dropped. It is reported after the messages before it.
    end: Option<(Result<(), Error>, bool)>,
    waker: Option<Waker>,
}

impl CreditState {
    pub(crate) fn set_credit(&mut self, credit: u32) {
        self.credit = credit;
        let Some(Standing { inbox, taken, .. }) = &self.standing else { return };
        let (known, credit) = (inbox.credit(), u64::from(credit));
        let known_credit = known.limit.saturating_sub(*taken);
        let is_low = credit < EXACT_CREDIT_MAX || known_credit * 8 <= credit * 7;
        if credit < known_credit || credit > known_credit && is_low {
            inbox.grant(Credit { limit: taken + credit, ..known });
        }
    }

    /// Forgets all but the credit, once the leader has detached the consumer.
    pub(super) fn reset(&mut self) {
        *self = Self { credit: self.credit, ..Self::default() };
    }

    /// Whether the standing receive, if any, has this mode.
    pub(crate) fn is_compatible(&self, mode: StandingMode) -> bool {
        self.standing.as_ref().is_none_or(|it| it.mode == mode)
    }

    /// Prepares to wait for messages. Starts a standing receive with `open`, if there is none.
    pub(crate) fn request(
        &mut self,
        mode: StandingMode,
        read_ahead: u32,
        is_refill: bool,
        open: impl FnOnce() -> Inbox,
    ) {
        if self.has_unseen && self.standing.is_none() {
            // New leases would hide those that must be returned first.
            return;
        }
        let standing = self.standing.get_or_insert_with(|| Standing {
            inbox: open(),
            mode,
            taken: 0,
            was_waiting: false,
            messages: VecDeque::new(),
            end: None,
            waker: None,
        });
        let (known, is_refill) = (standing.inbox.credit(), is_refill && standing.is_empty());
        // The estimate changes all the time, so small changes are not worth a message.
        if is_refill || read_ahead.abs_diff(known.read_ahead) > known.read_ahead / 2 {
            let refills = known.refills + u64::from(is_refill);
            standing.inbox.grant(Credit { read_ahead, refills, ..known });
        }
        self.set_credit(self.credit);
    }

    /// Takes the messages that have arrived: at most `max` or the credit, plus `read_ahead`. Takes
    /// none after an empty refill, and when the standing receive has ended.
    pub(crate) fn poll_messages(
        &mut self,
        max: u32,
        read_ahead: u32,
        context: &mut Context<'_>,
    ) -> Poll<Result<Messages, Error>> {
        let Some(standing) = &mut self.standing else {
            return Poll::Ready(Ok(Messages::default()));
        };
        let max = (max.max(self.credit).saturating_add(read_ahead) as usize).min(MESSAGES_MAX);
        let has_delivery = standing.fill(max, context);
        if standing.messages.is_empty() {
            if let Some((result, has_dropped)) = standing.end.take() {
                (self.standing, self.has_unseen) = (None, self.has_unseen || has_dropped);
                return Poll::Ready(result.map(|()| Messages::default()));
            } else if !has_delivery {
                standing.waker = Some(context.waker().clone());
                return Poll::Pending;
            }
        }
        let count = standing.messages.len().min(max);
        (standing.taken, standing.was_waiting) = (standing.taken + count as u64, false);
        let messages = standing.messages.drain(..count).unzip();
        if standing.messages.is_empty() {
            standing.messages = VecDeque::new();
        }
        Poll::Ready(Ok(messages))
    }

    /// Cancels the standing receive, and drops the messages that were not taken.
    pub(super) fn cancel(&mut self) {
        if let Some(standing) = self.standing.take() {
            self.has_unseen = true;
            standing.waker.into_iter().for_each(Waker::wake);
        }
    }

    /// Cancels the standing receive if the consumer has not taken what was waiting at the previous
    /// call. Returns whether it did.
    pub(super) fn cancel_if_stalled(&mut self) -> bool {
        let Some(standing) = &mut self.standing else { return false };
        let is_waiting = !standing.is_empty();
        let is_stalled = std::mem::replace(&mut standing.was_waiting, is_waiting) && is_waiting;
        if is_stalled {
            self.cancel();
        }
        is_stalled
    }
}

impl Standing {
    fn is_empty(&self) -> bool {
        let has_failed = self.end.as_ref().is_some_and(|(result, _)| result.is_err());
        self.messages.is_empty() && self.inbox.is_empty() && !has_failed
    }

    /// Decodes deliveries until there are `max` messages. Returns whether there was any.
    fn fill(&mut self, max: usize, context: &mut Context<'_>) -> bool {
        // The size of the rest of a delivery is unknown, so nothing is joined to it.
        let mut bytes = if self.messages.is_empty() { 0 } else { JOINED_BYTES };
        let mut has_delivery = false;
        while self.end.is_none()
            && self.messages.len() < max
            && bytes < JOINED_BYTES
            && let Poll::Ready(event) = self.inbox.poll_event(context)
        {
            self.end = match event {
                None => Some((Ok(()), false)),
                Some(InboxEvent::Failed(error)) => Some((Err(error), false)),
                Some(InboxEvent::Dropped(error)) => Some((Err(error), true)),
                Some(InboxEvent::Delivery(response, payloads)) => {
                    bytes += payloads.iter().map(|payload| payload.len()).sum::<usize>();
                    has_delivery = true;
                    self.decode(&response, &payloads).err().map(|error| (Err(error), true))
                }
            };
        }
        has_delivery
    }

    fn decode(&mut self, response: &[u8], payloads: &[bytes::Bytes]) -> Result<(), Error> {
        let delivered = call::Receive::parse(Response::decode(response)?)?;
        let records = records_of(&delivered, payloads)?;
        self.messages.extend(delivered.into_iter().zip(records));
        Ok(())
    }
}
