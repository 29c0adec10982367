//! Divides messages among receives: by priority, and in turns within a priority.

use kontiki_shards::outbox::Reservation;
use tokio::time::Instant;

use super::links::Links;
use super::receiver::{ReceiveKind, Receiver};
use crate::limits::MESSAGES_MAX;

/// Maximum number of receives that one command serves.
pub(super) const RECEIVES_MAX: usize = 256;

/// The part of a command that one receive gets.
#[derive(Debug)]
pub(super) struct Share<'a> {
    pub(super) receiver: &'a Receiver,
    /// The most messages that it can take.
    pub(super) room: u64,
    pub(super) count: u64,
    /// The turn on the link to its node.
    pub(super) turn: Option<Reservation>,
}

impl<'a> Share<'a> {
    pub(super) fn new(receiver: &'a Receiver, room: u64, count: u64) -> Self {
        Self { receiver, room, count, turn: None }
    }
}

/// The limits of one command.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    /// The messages that the queue has or is about to get.
    pub(super) supply: u64,
    pub(super) leases_max: u64,
    pub(super) unsent_max: u32,
}

/// Divides the supply among `receivers`, which are ordered by rank. The time depends on the number
/// of those that get a share, not on the number that wait. Also returns whether messages are left
/// for a consumer that is about to poll again.
pub(super) fn deal<'a>(
    receivers: impl Iterator<Item = &'a Receiver>,
    links: &Links,
    Bounds { mut supply, mut leases_max, unsent_max }: Bounds,
    now: Instant,
) -> (Vec<Share<'a>>, bool) {
    let (mut receivers, mut dealt) = (receivers.peekable(), Vec::new());
    let mut is_waiting = false;
    while let Some(priority) = receivers.peek().map(|first| first.params.priority)
        && supply > 0
        && dealt.len() < RECEIVES_MAX
    {
        let (mut level, mut first_round, mut credit) = (Vec::new(), 0, 0);
        let mut free = RECEIVES_MAX - dealt.len();
        while first_round < supply
            && free > 0
            && let Some(receiver) = receivers.next_if(|next| next.params.priority == priority)
        {
            let is_awaited = receiver.is_awaited(now);
            let room = match is_awaited {
                true if receiver.is_slow => 0,
                true => receiver.credit().min(MESSAGES_MAX as u64),
                false => receiver.room(unsent_max),
            };
            // Lower priorities get only what exceeds the credit, even the part that must wait.
            let is_entitled = receiver.reports_credit() && (is_awaited || receiver.is_open());
            credit += if is_entitled { receiver.credit() } else { room };
            if room > 0 && !links.blocks(receiver) {
                first_round += if receiver.params.kind == ReceiveKind::Greedy { room } else { 1 };
                free -= usize::from(!is_awaited);
                level.push(Share::new(receiver, room, 0));
            }
        }
        let is_awaited = |share: &Share<'_>| share.receiver.is_awaited(now);
        let must_wait = supply < level.iter().map(|share| share.room).sum::<u64>()
            && level.iter().any(is_awaited);
        // Once the consumer is back, one command divides all messages, instead of one per round.
        level.retain(|share| !(is_awaited(share) || must_wait && share.receiver.reports_credit()));
        leases_max -= spread(&mut level, supply.min(leases_max));
        dealt.extend(level.into_iter().filter(|share| share.count > 0));
        (supply, is_waiting) = (supply.saturating_sub(credit), is_waiting || must_wait);
    }
    (dealt, is_waiting)
}

/// Hands out up to `total` messages in rounds, and returns their number.
fn spread(shares: &mut [Share<'_>], total: u64) -> u64 {
    let (mut left, mut step) = (total, 1);
    loop {
        let mut unfilled = 0;
        for share in shares.iter_mut() {
            let is_greedy = share.receiver.params.kind == ReceiveKind::Greedy;
            let more = if is_greedy { share.room } else { step };
            let more = more.min(share.room - share.count).min(left);
            (share.count, left) = (share.count + more, left - more);
            unfilled += u64::from(share.count < share.room);
        }
        if left == 0 || unfilled == 0 {
            return total - left;
        }
        // Several rounds at a time, as long as they are complete.
        step = (left / unfilled).max(1);
    }
}

/// Whether several receives may take turns message by message, so that their consumers work through
/// a burst in its order.
pub(super) fn may_interleave(shares: &[Share<'_>]) -> bool {
    let [first, _, ..] = shares else { return false };
    let terms = |it: &Receiver| {
        (it.params.priority, it.params.wanted.lease_ms, it.params.wanted.is_renewed)
    };
    shares.iter().all(|Share { receiver, .. }| {
        receiver.reports_credit()
            && receiver.params.recipient.is_none()
            && receiver.params.wanted.attempt.is_none()
            && terms(receiver) == terms(first.receiver)
    })
}
