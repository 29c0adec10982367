//! Decides which of a worker's messages start: all of them, or in a FIFO queue one per group at a
//! time, in order.

use std::collections::{BTreeMap, HashMap, VecDeque};

use kontiki_proto::v1::IncomingMessage;
use tokio::task::Id;

/// Maximum number of messages blocked behind their group, as a multiple of the concurrency.
const WAITING_RATIO: usize = 4;

/// The received messages of a worker that have not finished yet.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// Whether the queue is FIFO; `None` until known.
    ordered: Option<bool>,
    /// Messages that can start now.
    ready: VecDeque<IncomingMessage>,
    /// The message group of each running task.
    under_way: HashMap<Id, String>,
    /// For each group with a ready or running message, the messages queued behind it.
    waiting: BTreeMap<String, VecDeque<IncomingMessage>>,
    /// Receipts of messages to release without processing.
    given_back: Vec<String>,
}

impl Turns {
    pub(super) fn knows_order(&self) -> bool {
        self.ordered.is_some()
    }

    /// Sets whether the queue is FIFO. While that is unknown, the queue is treated as FIFO.
    pub(super) fn note_order(&mut self, ordered: Option<bool>) {
        self.ordered = ordered;
    }

    /// Returns how many more messages may be received with the given concurrency.
    pub(super) fn room(&self, concurrency: usize) -> usize {
        let busy = self.under_way.len() + self.ready.len();
        let waiting: usize = self.waiting.values().map(VecDeque::len).sum();
        let may_wait = concurrency.saturating_mul(WAITING_RATIO).saturating_sub(waiting);
        concurrency.saturating_sub(busy).min(may_wait)
    }

    /// Adds received messages, in order.
    pub(super) fn came(&mut self, messages: Vec<IncomingMessage>) {
        // A single message needs no ordering: a node delivers it only after its group's earlier
        // messages are settled.
        let alone = messages.len() == 1 && self.ordered.is_none();
        for message in messages {
            if alone || self.ordered == Some(false) {
                self.ready.push_back(message);
                continue;
            }
            match self.waiting.get_mut(&message.group) {
                Some(waiting) => waiting.push_back(message),
                None => {
                    self.waiting.insert(message.group.clone(), VecDeque::new());
                    self.ready.push_back(message);
                }
            }
        }
    }

    /// Returns the next message to start. The caller must then call [`Turns::begun`].
    pub(super) fn next(&mut self) -> Option<IncomingMessage> {
        self.ready.pop_front()
    }

    pub(super) fn begun(&mut self, task: Id, group: String) {
        self.under_way.insert(task, group);
    }

    /// Marks a message whose lease has expired for release, along with the rest of its group.
    /// Another consumer may have them by now.
    pub(super) fn lost(&mut self, message: IncomingMessage) {
        let behind = self.waiting.remove(&message.group).unwrap_or_default();
        let all = std::iter::once(message).chain(behind);
        self.given_back.extend(all.map(|message| message.receipt));
    }

    /// Handles a finished task. If `goes_on` is true, the next message of its group becomes ready;
    /// otherwise the rest of the group is marked for release.
    pub(super) fn ended(&mut self, task: Id, goes_on: bool) {
        let Some(group) = self.under_way.remove(&task) else { return };
        let Some(waiting) = self.waiting.get_mut(&group) else { return };
        if goes_on && let Some(next) = waiting.pop_front() {
            self.ready.push_back(next);
            return;
        }
        let left = self.waiting.remove(&group).unwrap_or_default();
        self.given_back.extend(left.into_iter().map(|message| message.receipt));
    }

    /// Removes and returns the receipts of the messages to release.
    pub(super) fn given_back(&mut self) -> Vec<String> {
        std::mem::take(&mut self.given_back)
    }

    /// Returns the receipts of all unstarted messages at shutdown.
    pub(super) fn all_waiting(self) -> Vec<String> {
        let waiting = self.ready.into_iter().chain(self.waiting.into_values().flatten());
        self.given_back.into_iter().chain(waiting.map(|message| message.receipt)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(name: &str) -> IncomingMessage {
        let (group, _) = name.split_at(1);
        let (receipt, group) = (name.to_owned(), group.to_owned());
        IncomingMessage { receipt, group, ..IncomingMessage::default() }
    }

    fn came(turns: &mut Turns, names: &[&str]) {
        turns.came(names.iter().map(|name| message(name)).collect());
    }

    /// Starts all ready messages as empty tasks.
    fn begin(turns: &mut Turns) -> Vec<(String, Id)> {
        let mut begun = Vec::new();
        while let Some(message) = turns.next() {
            let task = tokio::spawn(async {}).id();
            turns.begun(task, message.group);
            begun.push((message.receipt, task));
        }
        begun
    }

    fn names(begun: &[(String, Id)]) -> Vec<&str> {
        begun.iter().map(|(name, _)| name.as_str()).collect()
    }

    #[tokio::test]
    async fn one_of_a_group_at_a_time_and_what_fails_comes_first_again() {
        let mut turns = Turns::default();
        turns.note_order(Some(true));
        came(&mut turns, &["a1", "a2", "b1", "a3", "b2"]);
        let begun = begin(&mut turns);
        assert_eq!(names(&begun), ["a1", "b1"]);
        turns.ended(begun[0].1, true);
        let next = begin(&mut turns);
        assert_eq!(names(&next), ["a2"]);
        turns.ended(next[0].1, false);
        assert_eq!(names(&begin(&mut turns)), [""; 0]);
        assert_eq!(turns.given_back(), ["a3"]);
        // The group is no longer blocked.
        came(&mut turns, &["a2"]);
        assert_eq!(names(&begin(&mut turns)), ["a2"]);
        assert_eq!(turns.all_waiting(), ["b2"]);
    }

    #[tokio::test]
    async fn without_an_order_all_are_begun() {
        let mut turns = Turns::default();
        turns.note_order(Some(false));
        came(&mut turns, &["a1", "a2", "a3"]);
        let begun = begin(&mut turns);
        assert_eq!(names(&begun), ["a1", "a2", "a3"]);
        turns.ended(begun[1].1, false);
        assert_eq!((turns.given_back(), turns.room(4)), (vec![], 2));
    }

    #[tokio::test]
    async fn what_is_lost_takes_its_group_along() {
        let mut turns = Turns::default();
        turns.note_order(Some(true));
        came(&mut turns, &["a1", "a2", "b1", "a3"]);
        let lost = turns.next().expect("a1");
        turns.lost(lost);
        assert_eq!(turns.given_back(), ["a1", "a2", "a3"]);
        assert_eq!(names(&begin(&mut turns)), ["b1"]);
    }

    #[tokio::test]
    async fn what_waits_for_its_turn_has_a_limit() {
        let mut turns = Turns::default();
        assert!(!turns.knows_order());
        came(&mut turns, &["a1", "a2", "a3", "a4", "a5", "a6", "a7", "a8"]);
        let begun = begin(&mut turns);
        assert_eq!((names(&begun), turns.room(2)), (vec!["a1"], 1));
        came(&mut turns, &["a9", "b1"]);
        assert_eq!((turns.room(2), turns.room(8)), (0, 6));
    }
}
