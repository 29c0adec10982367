//! The kinds of findings, and all their texts.

use kontiki_access::Kind;
use kontiki_cluster::Severity;
use kontiki_feeds::OwnerDenial;

macro_rules! kinds {
    ($($id:ident $name:literal $object:ident $label:literal $title:literal $advice:literal,)*) => {
        /// The kind of a finding, in the order in which findings are listed.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FindingKind { $(#[doc = $title] $id,)* }

        /// The name, object type, label, title and advice of each kind.
        const KINDS: &[(&str, Kind, &str, &str, &str)] =
            &[$(($name, Kind::$object, $label, $title, $advice),)*];
    };
}

kinds! {
    Stalled "stalled" Queue "stalled" "Stalled queues"
        "Check the log of each consumer, and restart those that hang. If jobs take this long, \
         raise `lease_ms`.",
    Failing "failing" Queue "failing" "Queues whose deliveries fail"
        "Check the log of each consumer: it may crash, lack a dependency, or exceed `lease_ms`.",
    Poison "poison" Queue "poison message" "Messages that always fail"
        "Inspect the message, then fix the consumer or delete the message. With `attempts_max`, \
         such messages are set aside.",
    HungConsumer "hung_consumer" Queue "hung consumer" "Hung consumers"
        "Restart the consumer, so that others get its messages. If jobs take this long, raise \
         `lease_ms`.",
    NoConsumer "no_consumer" Queue "no consumer" "Queues without a consumer"
        "Start a consumer, or purge the queue if its messages are obsolete.",
    Breaker "breaker" Queue "breaker open" "Open circuit breakers"
        "Fix the consumers. Delivery resumes when a trial delivery succeeds.",
    QueueBehind "queue_behind" Queue "behind" "Queues that fall behind"
        "Add consumers, or make them faster.",
    Full "full" Queue "full" "Full queues"
        "Add consumers, or raise `length_max` or `bytes_max`.",
    Dropping "dropping" Queue "drops messages" "Dropped messages"
        "Add consumers or raise the limits of the queue. To keep such messages, set \
         `dead_letter`.",
    PolicyDenied "policy_denied" Queue "denies a topic" "Queues that deny an SNS topic"
        "Allow the topic in the queue's policy, or unsubscribe the queue. To keep such messages, \
         give the subscription a `RedrivePolicy`.",
    DeadLetters "dead_letters" Queue "dead letters" "Dead letters"
        "Inspect them to see why they failed. Fix the cause, then redrive or delete them.",
    Kept "kept" Queue "kept messages" "Kept messages"
        "Inspect them to see why they failed. Fix the cause, then run `kontiki queue redrive`, or \
         delete them.",
    Stuck "stuck" Queue "transfer stuck" "Stuck dead letters"
        "Create the dead-letter queue or exchange, bind it, make room in it, or correct the \
         setting that names it.",
    MissingTarget "missing_target" Queue "no dead-letter queue" "Missing dead-letter queues"
        "Create it, or change `dead_letter`.",
    GroupStopped "group_stopped" Group "no consumer" "Groups without a consumer"
        "Start its consumers, or delete the group if it is no longer used. A group that a link \
         copies from Kafka must stay stopped until the cutover.",
    GroupStalled "group_stalled" Group "stalled" "Stalled groups"
        "Check the member's log, and look for an open transaction. To skip a record, stop the \
         members and reset the offset.",
    GroupBehind "group_behind" Group "behind" "Groups that are behind"
        "Add members, up to one for each partition, or make them faster.",
    GroupMissed "group_missed" Group "missed records" "Groups that have missed records"
        "Send the records again if they are needed, and raise the topic's retention, or for \
         tombstones its `delete_retention_ms`. Then start the consumers, or reset or delete the \
         group.",
    Subscription "subscription" Subscription "behind" "Subscriptions that are behind"
        "Start or check its consumer, or remove it with `kontiki subscription delete`. For a \
         feed, `kontiki subscription describe` shows the cause.",
    SubscriptionMissed "subscription_missed" Subscription "missed records"
        "Subscriptions that have missed records"
        "Send the records again if they are needed, and raise the topic's retention. Start the \
         consumer, or for a feed, run `kontiki subscription describe`.",
    SubscriptionFilter "subscription_filter" Subscription "filter fails" "Failing filters"
        "Correct the filter, and test for optional fields with `has()`. The skipped records stay \
         in their topic.",
    BindingFilter "binding_filter" Exchange "filter fails" "Failing binding filters"
        "Correct the filters of its bindings and of the exchanges bound to it, and test for \
         optional fields with `has()`.",
    Overtaken "overtaken" Topic "readers missed records" "Readers that retention has overtaken"
        "Raise the topic's retention, or make its readers faster.",
    Transaction "transaction" Transaction "open" "Open transactions"
        "Check its client, or end it with `kontiki transaction abort`. Ask the application \
         before you abort a prepared one.",
}

impl FindingKind {
    /// Returns the name in the API and in metrics.
    pub fn name(self) -> &'static str {
        KINDS[self as usize].0
    }

    /// Returns the type of the objects that have such findings.
    pub fn object(self) -> Kind {
        KINDS[self as usize].1
    }

    /// Returns the heading of a list of such findings.
    pub fn title(self) -> &'static str {
        KINDS[self as usize].3
    }

    /// Returns the next step. Commands and settings are in backticks.
    pub fn advice(self) -> &'static str {
        KINDS[self as usize].4
    }
}

/// An observation on one object. Its text is built only when it is shown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Symptom {
    /// The kind.
    pub kind: FindingKind,
    /// Number of affected messages or records.
    pub count: u64,
    pub(super) evidence: Evidence,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Evidence {
    Unacknowledged { ms: u64, leased: u64, is_at_limit: bool },
    Failures { count: u64, ms: u64, retried: Option<String> },
    Retried { id: String, attempts: u32 },
    Held { ms: u64 },
    Unattended,
    BreakerOpen,
    BreakerHalfOpen,
    Growth(u64),
    Dropped,
    Refused,
    Denied,
    Expired,
    Requested,
    Skipped,
    Unrouted,
    DeadLetters,
    Kept,
    TargetMissing(String),
    TargetFull(String),
    Parked,
    Unread,
    Uncommitted { topic: String, partition: u32, ms: u64 },
    Behind { topic: String, ms: u64 },
    Oldest { ms: u64 },
    Paused(OwnerDenial),
    Unfinished { name: String, ms: u64 },
}

impl Symptom {
    /// Returns `Critical` if messages cannot move until an operator acts.
    pub fn severity(&self) -> Severity {
        let is_blocked = self.kind == FindingKind::Stuck && self.evidence != Evidence::Parked;
        if is_blocked { Severity::Critical } else { Severity::Warning }
    }

    /// Returns one to three words for a list.
    pub fn label(&self) -> &'static str {
        if self.evidence == Evidence::BreakerHalfOpen {
            "breaker half-open"
        } else if self.evidence == Evidence::Unread {
            "no consumer"
        } else if matches!(self.evidence, Evidence::Paused(_)) {
            "paused"
        } else {
            KINDS[self.kind as usize].2
        }
    }

    /// Describes the observation in sentences.
    pub fn text(&self) -> String {
        let (messages, records) = (plural(self.count, "message"), plural(self.count, "record"));
        match &self.evidence {
            Evidence::Unacknowledged { ms, leased, is_at_limit } => format!(
                "Nothing was acknowledged for {}. Consumers hold {leased} of {messages}{}.",
                duration(*ms),
                if *is_at_limit { ", the limit of `in_flight_max`" } else { "" }
            ),
            Evidence::Failures { count, ms, retried } => format!(
                "{count} deliveries in {} ended without an acknowledgment.{}",
                duration(*ms),
                retried.as_ref().map_or_else(String::new, |id| format!(" Most retried: {id}."))
            ),
            Evidence::Retried { id, attempts } => {
                format!("Message {id} was delivered {attempts} times, and never acknowledged.")
            }
            Evidence::Held { ms } => {
                format!("A consumer has held a message for {}.", duration(*ms))
            }
            Evidence::Unattended => format!("No consumer is receiving {messages}."),
            Evidence::BreakerOpen => "Delivery is paused: too many attempts failed.".into(),
            Evidence::BreakerHalfOpen => "The circuit breaker allows only trial deliveries.".into(),
            Evidence::Growth(by) => format!("The backlog grew by {by} in 5 min, to {messages}."),
            Evidence::Dropped => format!(
                "The queue recently dropped {messages}: expired, rejected, or over a limit."
            ),
            Evidence::Refused => format!("The queue recently refused {messages}."),
            Evidence::Denied => format!("The queue's policy recently denied {messages}."),
            Evidence::Expired => format!("Retention deleted {records} before they were processed."),
            Evidence::Requested => {
                format!("Readers asked for {records} that retention had deleted.")
            }
            Evidence::Skipped => {
                format!("The filter recently failed on {records}, and skipped them.")
            }
            Evidence::Unrouted => format!(
                "Binding filters recently failed {}, so their queues got no copy.",
                plural(self.count, "time")
            ),
            Evidence::DeadLetters => {
                format!("The queue has {}.", plural(self.count, "dead letter"))
            }
            Evidence::Kept => format!("The queue keeps {messages} that it no longer delivers."),
            Evidence::TargetMissing(name) => {
                format!("The dead-letter queue {name:?} does not exist.")
            }
            Evidence::TargetFull(name) => format!("The dead-letter queue {name:?} is full."),
            Evidence::Parked => {
                format!("The target of {messages} is full, missing or unreachable.")
            }
            Evidence::Unread => format!("No consumer is reading {records}."),
            Evidence::Uncommitted { topic, partition, ms } => format!(
                "The offset in {topic}/{partition} has not advanced for {}, despite lag.",
                duration(*ms)
            ),
            Evidence::Behind { topic, ms } => {
                format!("The lag in {topic} has grown over the last {}.", duration(*ms))
            }
            Evidence::Oldest { ms } => format!("The oldest of {records} is {} old.", duration(*ms)),
            Evidence::Paused(denial) => format!("The feed is paused, because {denial}."),
            Evidence::Unfinished { name, ms } => format!(
                "{} has been unfinished for {}, and can block consumers.",
                if name.is_empty() { "It".to_owned() } else { format!("Transaction {name:?}") },
                duration(*ms)
            ),
        }
    }
}

fn plural(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn duration(ms: u64) -> String {
    match ms / 1_000 {
        s @ ..120 => format!("{s} s"),
        s @ 120..7_200 => format!("{} min", s / 60),
        s => format!("{} h", s / 3_600),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_describes_every_kind() {
        let page = include_str!("../../../../../docs/operate/diagnose.md");
        for (name, ..) in super::KINDS {
            assert!(page.contains(&format!("| `{name}` |")), "{name}");
        }
    }
}
