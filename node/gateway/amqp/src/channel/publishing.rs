//! The publish pipeline of a channel, with publisher confirms and returns.
//!
//! One batch is stored at a time; messages that arrive meanwhile form the next batch. A single
//! message is sent without delay, and one `basic.ack` confirms a whole batch.

use std::collections::VecDeque;
use std::sync::Arc;

use amq_protocol::protocol::basic;
use futures_util::future::BoxFuture;

use super::round::{self, Entry, Fate};
use crate::command::{Content, Cost};
use crate::link::Link;
use crate::topology::Refusal;
use crate::wire::encode::{Frames, method};

/// Memory limit of one batch; its last message may exceed it.
const ROUND_BYTES_MAX: usize = 4 << 20;

/// The queued and in-flight publishes of one channel.
pub(super) struct Publishing {
    link: Arc<Link>,
    channel: u16,
    waiting: VecDeque<Entry>,
    /// The in-flight batch: its message count and the future that stores it.
    round: Option<(usize, BoxFuture<'static, Vec<Entry>>)>,
    /// The last authorized publish of the next batch. Further publishes to its exchange skip the
    /// check.
    checked: Option<Arc<basic::Publish>>,
    /// Sequence number of the last confirmed or nacked message; `None` outside confirm mode.
    pub(super) confirmed: Option<u64>,
    /// Whether a publish has failed since this flag was last reset.
    pub(super) has_failed: bool,
}

impl Publishing {
    pub(super) fn new(link: &Arc<Link>, channel: u16) -> Self {
        Self {
            link: Arc::clone(link),
            channel,
            waiting: VecDeque::new(),
            round: None,
            checked: None,
            confirmed: None,
            has_failed: false,
        }
    }

    /// Returns the number of messages that are not stored yet.
    pub(super) fn len(&self) -> usize {
        self.waiting.len() + self.round.as_ref().map_or(0, |(count, _)| *count)
    }

    /// Validates and authorizes a published message.
    pub(super) fn accept(
        &mut self,
        content: Content,
        cost: Cost,
        reply_name: Option<Arc<str>>,
    ) -> Result<Entry, Refusal> {
        let publish = &content.publish;
        if publish.immediate {
            return Err(Refusal::new(Refusal::NOT_IMPLEMENTED, "immediate=true"));
        }
        if self.checked.as_ref().is_none_or(|checked| checked.exchange != publish.exchange) {
            self.link.host().check_publish(publish.exchange.as_str())?;
            self.checked = Some(Arc::clone(publish));
        }
        Entry::new(content, cost, &self.link.user, reply_name)
    }

    pub(super) fn add(&mut self, entries: impl IntoIterator<Item = Entry>) {
        self.waiting.extend(entries);
    }

    /// Starts storing the next batch, unless one is in flight.
    pub(super) fn start(&mut self) {
        if self.round.is_some() || self.waiting.is_empty() {
            return;
        }
        let mut bytes = 0;
        let last = self.waiting.iter().position(|entry| {
            bytes += entry.cost.memory.bytes();
            bytes >= ROUND_BYTES_MAX
        });
        let entries: Vec<Entry> = match last.filter(|last| last + 1 < self.waiting.len()) {
            Some(last) => self.waiting.drain(..=last).collect(),
            None => std::mem::take(&mut self.waiting).into(),
        };
        let (link, confirms) = (Arc::clone(&self.link), self.confirmed.is_some());
        self.round = Some((entries.len(), Box::pin(round::store(link, entries, confirms))));
        self.checked = None;
    }

    /// Waits for the in-flight batch, then sends its confirms and returns. Cancel safe.
    pub(super) async fn stored(&mut self) -> Result<(), Refusal> {
        let Some((_, round)) = &mut self.round else { return std::future::pending().await };
        let entries = round.await;
        self.round = None;
        let mut frames = Frames::new(self.channel);
        let answered = self.answer(&entries, &mut frames);
        self.link.output.answer(frames);
        answered.inspect_err(|_| self.waiting.clear())
    }

    /// Stores all pending messages.
    pub(super) async fn finish(&mut self) -> Result<(), Refusal> {
        while self.len() > 0 {
            self.start();
            self.stored().await?;
        }
        Ok(())
    }

    fn answer(&mut self, entries: &[Entry], frames: &mut Frames) -> Result<(), Refusal> {
        let kind = |entry: &Entry| std::mem::discriminant(&entry.fate);
        for run in entries.chunk_by(|one, next| kind(one) == kind(next)) {
            let taken = match &run[0].fate {
                Fate::Stored => true,
                Fate::Returned => {
                    run.iter().for_each(|entry| self.give_back(&entry.content, frames));
                    true
                }
                Fate::Rejected | Fate::Open => false,
                Fate::Refused(refusal) => return Err(refusal.clone()),
            };
            self.has_failed |= !taken;
            if let Some(confirmed) = &mut self.confirmed {
                *confirmed += run.len() as u64;
                let (delivery_tag, multiple) = (*confirmed, run.len() > 1);
                frames.method(&match taken {
                    true => method!(Basic, basic::Ack { delivery_tag, multiple }),
                    false => method!(Basic, basic::Nack { delivery_tag, multiple, requeue: false }),
                });
            }
        }
        Ok(())
    }

    fn give_back(&self, content: &Content, frames: &mut Frames) {
        let basic::Publish { exchange, routing_key, .. } = (*content.publish).clone();
        let (reply_code, reply_text) = (Refusal::NO_ROUTE, "NO_ROUTE".into());
        frames.method(&method!(
            Basic,
            basic::Return { reply_code, reply_text, exchange, routing_key }
        ));
        let properties = |out: &mut Vec<u8>| out.extend_from_slice(&content.properties);
        frames.content(properties, &content.body, self.link.frame_max);
    }
}
