//! Applies policies to queues that a client declares after another protocol has created them. Such
//! a queue's own settings count as its arguments.
//!
//! A declaration never drops stored data. A queue's state machine spares its messages. A stream is
//! trimmed only from its start, so a lower retention waits until its earlier records are gone.

use std::ops::Range;

use kontiki_broker::queues::{Overflow, QueueSettings};
use kontiki_broker::topics::adoption;
use kontiki_broker::topics::queue_settings::{set, show};
use kontiki_broker::{Error, Kind, boxed};

use super::queue::{DECLARATION_LABEL, Declaration};
use super::settings::{SettingsMap, arguments_of};
use super::{Arguments, Queue, VirtualHost};

/// Returns the settings of an adopted queue in the virtual host `host`, including its label.
///
/// # Errors
/// A value of the policy is not valid for its setting.
pub fn with_policy(
    own: &QueueSettings,
    policy: &Arguments,
    host: &str,
) -> Result<QueueSettings, Error> {
    let mut arguments = arguments_of(own);
    let limit = own.attempts_max.checked_sub(1);
    arguments.extend(limit.map(|limit| ("x-delivery-limit".to_owned(), limit.into())));
    let mut declaration = Declaration { arguments, limits_ready: true, ..Declaration::default() };
    let before = declaration.settings(host);
    declaration.policy.clone_from(policy);
    // Parts of two routes could combine into one that nobody has authorized.
    declaration.policy.retain(|key, _| !(own.has_dead_letter() && key.starts_with("dead-letter-")));
    let mut changes = declaration.settings(host);
    changes.remove(&format!("label.{DECLARATION_LABEL}"));
    // RabbitMQ's way of counting and enforcing a limit applies only if the limit is the policy's.
    let has_new_limit = own.length_max.max(own.bytes_max) < 0
        && (changes.contains_key("length_max") || changes.contains_key("bytes_max"));
    changes.retain(|name, value| match name.as_str() {
        "overflow" => {
            own.overflow == Overflow::Reject && (has_new_limit || policy.contains_key("overflow"))
        }
        "length_counted" | "limit_scope" => has_new_limit,
        "attempts_counted" => limit.is_none() && policy.contains_key("delivery-limit"),
        _ => before.get(name) != Some(value),
    });
    let mut applied = own.clone();
    for (name, value) in &changes {
        set(&mut applied, name, Some(value), &QueueSettings::default())?;
    }
    if applied.overflow == Overflow::DropHead
        && own.overflow != Overflow::DropHead
        && applied.has_dead_letter()
    {
        applied.overflow = Overflow::DeadLetterHead;
    }
    let label = adoption::label(own, &applied, policy);
    applied.labels.insert(DECLARATION_LABEL.to_owned(), label);
    Ok(applied)
}

/// Whether `new` is a stricter limit. A negative or missing one is unlimited.
pub(super) fn is_lower(new: Option<&String>, old: Option<&String>) -> bool {
    let limit = |text: Option<&String>| text.and_then(|it| it.parse().ok()).unwrap_or(u64::MAX);
    limit(new) < limit(old)
}

impl VirtualHost {
    /// Puts a queue under the policies. It stays usable if its settings exclude those of a policy.
    pub(super) async fn adopt(&self, queue: &Queue) -> Result<(), Error> {
        match self.apply_to_foreign(queue).await {
            // Another client that declares the queue has changed it.
            Err(error) if error.kind == Kind::Conflict && self.is_adopted(queue).await => Ok(()),
            Err(error) if matches!(error.kind, Kind::Invalid | Kind::Conflict) => {
                tracing::warn!(queue = queue.native, %error, "cannot apply policies to the queue");
                Ok(())
            }
            done => done,
        }
    }

    /// Declares an existing topic as a stream. Its retention ignores the arguments.
    pub(super) async fn adopt_stream(
        &self,
        stream: &Queue,
        mut declaration: Declaration,
    ) -> Result<(), Error> {
        let policy = self.policies().of_queue(&stream.name, stream.kind).definition;
        let before = declaration.settings(self.name());
        let mut changes = Declaration { policy, ..declaration.clone() }.settings(self.name());
        changes.retain(|name, value| before.get(name) != Some(value));
        if !self.lowered(stream, &changes).await?.is_empty() {
            let offsets = self.offsets(stream).await?;
            if !offsets.iter().all(Range::is_empty) {
                declaration.spared_to = offsets.iter().map(|it| it.end).collect();
            }
        }
        self.mark_stream(&stream.native, &declaration).await
    }

    /// Returns the offsets of the records in each partition of a stream.
    pub(super) async fn offsets(&self, stream: &Queue) -> Result<Vec<Range<u64>>, Error> {
        let partitions = self.system.describe_topic(&stream.native).await?.partitions;
        let known =
            partitions.iter().map(|it| it.size.map(|it| it.log_start_offset..it.high_watermark));
        known.collect::<Option<_>>().ok_or_else(|| Error::unknown_topic(&stream.native))
    }

    /// Returns the names of the `changes` that lower a stream's current retention.
    pub(super) async fn lowered(
        &self,
        stream: &Queue,
        changes: &SettingsMap,
    ) -> Result<Vec<&'static str>, Error> {
        let (mut current, _) = Box::pin(self.system.topic_settings(&stream.native)).await?;
        current.retain(|it| is_lower(changes.get(it.name), Some(&it.value)));
        Ok(current.iter().map(|it| it.name).filter(|it| it.starts_with("retention_")).collect())
    }

    async fn is_adopted(&self, queue: &Queue) -> bool {
        self.system.catalog_barrier().await.is_ok()
            && matches!(self.as_system().find(&queue.name), Ok(Some(it)) if it.is_declared())
    }

    /// Makes one attempt to apply the current policy to a queue of another protocol.
    #[boxed]
    pub(super) async fn apply_to_foreign(&self, queue: &Queue) -> Result<(), Error> {
        let current = self.system.queue_info(&queue.native)?.settings;
        let own = adoption::own_settings(&current);
        if own.is_none() && current.labels.contains_key(DECLARATION_LABEL) {
            return Ok(());
        }
        let policy = self.policies().of_queue(&queue.name, queue.kind).definition;
        let applied = with_policy(own.as_ref().unwrap_or(&current), &policy, self.name())?;
        let (old, mut new) = (show(&current), show(&applied));
        let reset = old.keys().filter(|name| !new.contains_key(*name)).cloned().collect();
        new.retain(|name, value| old.get(name) != Some(value));
        let is_unchanged = |settings: &QueueSettings| *settings == *current;
        let altered = self.system.alter_queue_if(&queue.native, new, reset, false, is_unchanged);
        Box::pin(altered).await.map(drop)
    }
}
