//! Decides when a worker may start each received message. In a FIFO queue, the messages of one
//! group run one at a time, in order.

use std::collections::{BTreeMap, HashMap, VecDeque};

use kontiki_proto::v1::IncomingMessage;
use tokio::task::Id;

/// Maximum number of messages that wait for an earlier message of their FIFO group, as a multiple
/// of the worker's concurrency.
const BLOCKED_RATIO: usize = 4;

/// The received messages of a worker that have not finished yet.
#[derive(Debug, Default)]
pub(super) struct Scheduler {
    /// Whether the queue is FIFO; `None` until known.
    ordered: Option<bool>,
    /// Messages that can start now.
    ready: VecDeque<IncomingMessage>,
    /// The message group of each running task.
    running: HashMap<Id, String>,
    /// For each FIFO message group with a ready or running message, the messages that wait behind
    /// it.
    blocked: BTreeMap<String, VecDeque<IncomingMessage>>,
    /// Receipts of messages to release without processing.
    to_release: Vec<String>,
}

impl Scheduler {
    pub(super) fn knows_order(&self) -> bool {
        self.ordered.is_some()
    }

    /// Sets whether the queue is FIFO. While that is unknown, the queue is treated as FIFO.
    pub(super) fn set_ordered(&mut self, ordered: Option<bool>) {
        self.ordered = ordered;
    }

    /// Returns how many more messages to receive, for a worker that processes `concurrency` at a
    /// time.
    pub(super) fn capacity(&self, concurrency: usize) -> usize {
        let busy = self.running.len() + self.ready.len();
        let blocked: usize = self.blocked.values().map(VecDeque::len).sum();
        let may_block = concurrency.saturating_mul(BLOCKED_RATIO).saturating_sub(blocked);
        concurrency.saturating_sub(busy).min(may_block)
    }

    /// Adds received messages, in order.
    pub(super) fn enqueue(&mut self, messages: Vec<IncomingMessage>) {
        // Even if the queue turns out to be FIFO, a single message can start at once: the broker
        // delivers it only after the earlier messages of its group are settled.
        let alone = messages.len() == 1 && self.ordered.is_none();
        for message in messages {
            if alone || self.ordered == Some(false) {
                self.ready.push_back(message);
                continue;
            }
            match self.blocked.get_mut(&message.group) {
                Some(blocked) => blocked.push_back(message),
                None => {
                    self.blocked.insert(message.group.clone(), VecDeque::new());
                    self.ready.push_back(message);
                }
            }
        }
    }

    /// Returns the next message to start. The caller must then call [`Scheduler::on_started`].
    pub(super) fn next(&mut self) -> Option<IncomingMessage> {
        self.ready.pop_front()
    }

    pub(super) fn on_started(&mut self, task: Id, group: String) {
        self.running.insert(task, group);
    }

    /// Gives up a message whose lease has expired, and the waiting messages of its FIFO group.
    /// Another consumer may have received them by now.
    pub(super) fn on_lease_expired(&mut self, message: IncomingMessage) {
        let behind = self.blocked.remove(&message.group).unwrap_or_default();
        let all = std::iter::once(message).chain(behind);
        self.to_release.extend(all.map(|message| message.receipt));
    }

    /// Handles the end of a message's task. With `proceed`, the next message of its FIFO group may
    /// start; otherwise the group's waiting messages go back to the queue.
    pub(super) fn on_finished(&mut self, task: Id, proceed: bool) {
        let Some(group) = self.running.remove(&task) else { return };
        let Some(blocked) = self.blocked.get_mut(&group) else { return };
        if proceed && let Some(next) = blocked.pop_front() {
            self.ready.push_back(next);
            return;
        }
        let left = self.blocked.remove(&group).unwrap_or_default();
        self.to_release.extend(left.into_iter().map(|message| message.receipt));
    }

    /// Removes and returns the receipts of the messages to release.
    pub(super) fn take_releases(&mut self) -> Vec<String> {
        std::mem::take(&mut self.to_release)
    }

    /// Returns the receipts of all unstarted messages at shutdown.
    pub(super) fn into_unstarted(self) -> Vec<String> {
        let unstarted = self.ready.into_iter().chain(self.blocked.into_values().flatten());
        self.to_release.into_iter().chain(unstarted.map(|message| message.receipt)).collect()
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

    fn enqueue(scheduler: &mut Scheduler, names: &[&str]) {
        scheduler.enqueue(names.iter().map(|name| message(name)).collect());
    }

    /// Starts all ready messages as empty tasks.
    fn start_ready(scheduler: &mut Scheduler) -> Vec<(String, Id)> {
        let mut started = Vec::new();
        while let Some(message) = scheduler.next() {
            let task = tokio::spawn(async {}).id();
            scheduler.on_started(task, message.group);
            started.push((message.receipt, task));
        }
        started
    }

    fn names(started: &[(String, Id)]) -> Vec<&str> {
        started.iter().map(|(name, _)| name.as_str()).collect()
    }

    #[tokio::test]
    async fn groups_run_one_message_at_a_time_and_a_failure_releases_the_rest() {
        let mut scheduler = Scheduler::default();
        scheduler.set_ordered(Some(true));
        enqueue(&mut scheduler, &["a1", "a2", "b1", "a3", "b2"]);
        let started = start_ready(&mut scheduler);
        assert_eq!(names(&started), ["a1", "b1"]);
        scheduler.on_finished(started[0].1, true);
        let next = start_ready(&mut scheduler);
        assert_eq!(names(&next), ["a2"]);
        scheduler.on_finished(next[0].1, false);
        assert_eq!(names(&start_ready(&mut scheduler)), [""; 0]);
        assert_eq!(scheduler.take_releases(), ["a3"]);
        // The failed FIFO group can run again: its next message starts at once.
        enqueue(&mut scheduler, &["a2"]);
        assert_eq!(names(&start_ready(&mut scheduler)), ["a2"]);
        assert_eq!(scheduler.into_unstarted(), ["b2"]);
    }

    #[tokio::test]
    async fn all_messages_start_in_an_unordered_queue() {
        let mut scheduler = Scheduler::default();
        scheduler.set_ordered(Some(false));
        enqueue(&mut scheduler, &["a1", "a2", "a3"]);
        let started = start_ready(&mut scheduler);
        assert_eq!(names(&started), ["a1", "a2", "a3"]);
        scheduler.on_finished(started[1].1, false);
        assert_eq!((scheduler.take_releases(), scheduler.capacity(4)), (vec![], 2));
    }

    #[tokio::test]
    async fn an_expired_lease_releases_the_rest_of_its_group() {
        let mut scheduler = Scheduler::default();
        scheduler.set_ordered(Some(true));
        enqueue(&mut scheduler, &["a1", "a2", "b1", "a3"]);
        let expired = scheduler.next().expect("a1");
        scheduler.on_lease_expired(expired);
        assert_eq!(scheduler.take_releases(), ["a1", "a2", "a3"]);
        assert_eq!(names(&start_ready(&mut scheduler)), ["b1"]);
    }

    #[tokio::test]
    async fn blocked_messages_are_limited() {
        let mut scheduler = Scheduler::default();
        assert!(!scheduler.knows_order());
        enqueue(&mut scheduler, &["a1", "a2", "a3", "a4", "a5", "a6", "a7", "a8"]);
        let started = start_ready(&mut scheduler);
        assert_eq!((names(&started), scheduler.capacity(2)), (vec!["a1"], 1));
        enqueue(&mut scheduler, &["a9", "b1"]);
        assert_eq!((scheduler.capacity(2), scheduler.capacity(8)), (0, 6));
    }
}
