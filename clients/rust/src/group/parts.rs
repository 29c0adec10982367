//! Applies assignment changes to a group consumer and starts fetching its partitions.

use std::sync::Arc;
use std::time::Duration;

use kontiki_proto::v1;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use v1::ErrorKind;
use v1::list_offsets_request::query::At;

use super::{Begin, GroupConsumer, GroupEvent};
use crate::consumer::{Failed, Key, offsets};
use crate::{Error, Fetched, Position};

/// The API's limit on the number of partitions in an offset lookup.
const FOUND_AT_ONCE: usize = 1_024;
/// Delay before a partition that failed is retried.
const AGAIN: Duration = Duration::from_secs(1);

/// The state of a partition that is assigned to this member.
#[derive(Debug, Default)]
pub(super) struct Part {
    /// The next offset to read; `None` until it is looked up.
    pub(super) next: Option<u64>,
    pub(super) paused: bool,
    /// Whether the inner consumer is fetching the partition.
    open: bool,
    /// Whether the partition will be released when the application requests the next event.
    revoked: bool,
}

impl GroupConsumer {
    /// Marks the records returned last as processed.
    pub(super) fn pass(&mut self) {
        if let Some((key, next)) = self.last.take() {
            self.note(key, next);
        }
    }

    pub(super) fn note(&mut self, key: Key, offset: u64) {
        match self.options.commit_ms {
            0 => drop(self.done.insert(key, offset)),
            _ => self.shared.note(key, offset),
        }
    }

    /// Applies the latest assignment and returns the resulting event, if any.
    pub(super) async fn look(&mut self) -> Result<Option<GroupEvent>, Error> {
        let told = self.told.borrow().clone();
        if told.number == self.settled {
            return Ok(None);
        }
        let lost = told.life != self.life;
        let is_gone = |(key, part): &(&Key, &Part)| {
            !part.revoked && (lost || !told.partitions.contains_key(*key))
        };
        let gone: Vec<Key> =
            self.parts.iter().filter(is_gone).map(|(key, _)| key.clone()).collect();
        for key in &gone {
            self.close_part(key).await?;
        }
        self.life = told.life;
        if lost && !gone.is_empty() {
            self.parts.clear();
            self.done.clear();
            return Ok(Some(GroupEvent::Lost(gone)));
        }
        if !gone.is_empty() {
            let revoked = |key: &Key| self.parts.get_mut(key).map(|part| part.revoked = true);
            gone.iter().map(revoked).for_each(drop);
            return Ok(Some(GroupEvent::Revoked(gone)));
        }
        // The application has finished with the revoked partitions.
        self.parts.retain(|_, part| !part.revoked);
        self.done.retain(|key, _| self.parts.contains_key(key));
        self.settled = told.number;
        self.shared.say(|said| said.settled = told.number);
        let new = told.partitions.iter().filter(|(key, _)| !self.parts.contains_key(*key));
        let new: Vec<(Key, Option<u64>)> = new.map(|(key, next)| (key.clone(), *next)).collect();
        for (key, next) in &new {
            self.parts.insert(key.clone(), Part { next: *next, ..Part::default() });
            self.to_open.push(key.clone());
        }
        let assigned: Vec<Key> = new.into_iter().map(|(key, _)| key).collect();
        Ok((!assigned.is_empty()).then_some(GroupEvent::Assigned(assigned)))
    }

    /// Starts fetching newly assigned, resumed and repositioned partitions. Unknown start offsets
    /// are looked up in the background.
    pub(super) async fn open(&mut self) -> Result<(), Error> {
        while let Some(key) = self.to_open.last() {
            match self.parts.get_mut(key) {
                Some(part) if part.open || part.paused || part.revoked => {}
                Some(Part { next: None, .. }) => self.to_find.push(key.clone()),
                Some(part @ Part { next: Some(_), .. }) => {
                    let from = Position::Offset(part.next.unwrap_or_default());
                    self.consumer.assign(&key.0, key.1, from).await?;
                    part.open = true;
                }
                None => {}
            }
            self.to_open.pop();
        }
        if self.finding.is_none() && !self.to_find.is_empty() {
            let count = self.to_find.len().min(FOUND_AT_ONCE);
            let some: Vec<Key> = self.to_find.drain(..count).collect();
            let at = match self.options.begin {
                Begin::Earliest => At::Earliest(true),
                Begin::Latest => At::Latest(true),
            };
            let client = self.client.clone();
            let find = async move { offsets::find_all(&client, some, at).await };
            self.finding = Some(tokio::spawn(find));
        }
        Ok(())
    }

    /// Applies looked-up start offsets and commits them immediately, so that the next owner of a
    /// partition starts at the same offset.
    pub(super) fn found(&mut self, found: Vec<(Key, Result<u64, Error>)>) -> Result<(), Error> {
        let mut refused = Ok(());
        for (key, offset) in found {
            let Some(part) = self.parts.get_mut(&key).filter(|part| part.next.is_none()) else {
                continue;
            };
            match offset {
                Ok(offset) => {
                    part.next = Some(offset);
                    self.to_open.push(key.clone());
                    self.shared.say(|said| {
                        said.due.entry(key).or_insert(offset.into());
                        said.urgent = true;
                    });
                }
                Err(error) => refused = self.failed(key, error),
            }
        }
        refused
    }

    /// Schedules a retry of a partition that failed, and returns the error unless it is transient.
    /// NOT_FOUND counts as transient: the topic is either new or about to be unassigned.
    fn failed(&mut self, key: Key, error: Error) -> Result<(), Error> {
        tracing::debug!(topic = %key.0, partition = key.1, %error, "failed to read partition; \
             retrying");
        if self.again.0.is_empty() {
            self.again.1 = Instant::now() + AGAIN;
        }
        self.again.0.push(key);
        let passes = error.is_retriable() || error.kind == ErrorKind::NotFound;
        if passes { Ok(()) } else { Err(error) }
    }

    pub(super) fn taken(
        &mut self,
        taken: Result<Fetched, Failed>,
    ) -> Result<Option<Fetched>, Error> {
        let fetched = match taken {
            Ok(fetched) => fetched,
            Err(Failed { key: Some(key), is_final: true, error }) => {
                self.parts.entry(key.clone()).and_modify(|part| part.open = false);
                return self.failed(key, error).map(|()| None);
            }
            Err(Failed { error, .. }) => return Err(error),
        };
        let key = (Arc::clone(&fetched.topic), fetched.partition);
        let Some(part) = self.parts.get_mut(&key) else { return Ok(None) };
        part.next = Some(fetched.next_offset);
        self.last = Some((key, fetched.next_offset));
        if fetched.records.is_empty() {
            self.pass();
            return Ok(None);
        }
        Ok(Some(fetched))
    }

    pub(super) async fn close_part(&mut self, key: &Key) -> Result<(), Error> {
        self.consumer.unassign(&key.0, key.1).await?;
        if let Some(part) = self.parts.get_mut(key) {
            part.open = false;
        }
        Ok(())
    }
}

/// Waits for the offset lookup task. Never completes if there is none.
pub(super) async fn found<T>(finding: &mut Option<JoinHandle<T>>) -> T {
    if let Some(task) = finding {
        let found = task.await;
        *finding = None;
        if let Ok(found) = found {
            return found;
        }
    }
    std::future::pending().await
}
