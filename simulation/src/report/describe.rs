//! Formats trace events as text.

use kontiki_checks::check::{Probe, ReplicaEvent};
use kontiki_checks::history::{
    Assignment, BindingSpec, Call, GroupCall, GroupResponse, OpResponse, Outcome, PartitionName,
    UnitResponse,
};

use crate::report::trace::{Event, TimedEvent};

/// Maximum characters shown of an error message or log line.
const TEXT_CHARS_MAX: usize = 240;

/// Truncates a text to `chars_max` characters on one line.
pub fn truncate(text: &str, chars_max: usize) -> String {
    let mut short: String =
        text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(chars_max).collect();
    if text.chars().nth(chars_max).is_some() {
        short.push('…');
    }
    short
}

/// Formats a simulated time in seconds.
pub fn time(ms: u64) -> String {
    format!("{}.{:03} s", ms / 1_000, ms % 1_000)
}

/// Formats an event with its time, on one line.
pub fn line(timed: &TimedEvent) -> String {
    format!("{:>11}  {}", time(timed.at), event(&timed.event))
}

fn event(event: &Event) -> String {
    match event {
        Event::Message { from, to, bytes, .. } => format!("{from} -> {to}  {bytes} bytes"),
        Event::Probe(probe) => self::probe(probe),
        Event::Fault { number, name, detail } => {
            let number = number.map(|number| format!("#{number} ")).unwrap_or_default();
            format!("fault  {number}{name} {}", truncate(detail, TEXT_CHARS_MAX))
        }
        Event::Invoke { op, client, call } => {
            format!("c{}  op {} invoked: {}", client.0, op.0, self::call(call))
        }
        Event::Return { op, outcome } => {
            format!("op {} returned: {}", op.0, self::outcome(outcome))
        }
        Event::Log { node, text } => format!("{node}  log: {}", truncate(text, TEXT_CHARS_MAX)),
    }
}

fn probe(probe: &Probe) -> String {
    let deed = match &probe.deed {
        ReplicaEvent::Leads { term } => format!("elected leader, term {term}"),
        ReplicaEvent::Applied { index, term, .. } => {
            format!("applied entry {index} of term {term}")
        }
        ReplicaEvent::Installed { next } => format!("installed a snapshot, next entry {next}"),
        ReplicaEvent::Opened { next } => format!("loaded its state, next entry {next}"),
    };
    format!("n{}  shard {} {deed}", probe.node, probe.shard)
}

fn part(part: &PartitionName) -> String {
    format!("{}/{}", part.topic, part.partition)
}

fn format_binding(binding: &BindingSpec) -> String {
    let BindingSpec { exchange, key, queue } = binding;
    format!("{queue} to {exchange}, key {key}")
}

/// Formats a client's request.
pub fn call(call: &Call) -> String {
    match call {
        Call::Produce { at, producer, record, .. } => {
            let kind = if producer.idempotent { "idempotent " } else { "" };
            let (client, number, session) = (record.client, record.number, producer.session);
            format!("{kind}produce c{client}#{number} to {}, session {session}", part(at))
        }
        Call::Fetch { at, from } => format!("fetch {} from {from}", part(at)),
        Call::Earliest { at } => format!("earliest offset of {}", part(at)),
        Call::Latest { at } => format!("latest offset of {}", part(at)),
        Call::DeleteRecords { at, before } => format!("delete {} before {before}", part(at)),
        Call::CreateTopic { topic, partitions, settings } => {
            format!("create topic {topic}, {partitions} partitions, {settings:?}")
        }
        Call::AlterTopic { topic, settings } => format!("alter topic {topic}: {settings:?}"),
        Call::DeleteTopic { topic } => format!("delete topic {topic}"),
        Call::DescribeTopic { topic } => format!("describe topic {topic}"),
        Call::AddPartitions { topic, partitions } => {
            format!("grow topic {topic} to {partitions} partitions")
        }
        Call::Send { queue, message, group, delay_ms } => {
            let group = group.map(|group| format!(", group {group}")).unwrap_or_default();
            let delay = delay_ms.map(|ms| format!(", delay {ms} ms")).unwrap_or_default();
            format!("send c{}#{} to {queue}{group}{delay}", message.client, message.number)
        }
        Call::Receive { queue, max } => format!("receive up to {max} from {queue}"),
        Call::Settle { queue, message_id, delivery, action } => {
            format!("{action:?} {message_id} of {queue}, delivery {delivery}")
        }
        Call::Publish { exchange, key, message, through } => {
            let through = through.map(|node| format!(", through n{node}")).unwrap_or_default();
            let (client, number) = (message.client, message.number);
            format!("publish c{client}#{number} to {exchange}, key {key}{through}")
        }
        Call::Bind { binding } => format!("bind {}", format_binding(binding)),
        Call::Unbind { binding } => format!("unbind {}", format_binding(binding)),
        Call::StartRedrive { queue } => format!("redrive {queue}"),
        Call::ListRedrives { queue } => format!("list redrives of {queue}"),
        Call::Subscribe { reset: None } => "subscribe".to_owned(),
        Call::Subscribe { reset: Some(reset) } => format!("subscribe from {reset:?}"),
        Call::Follow => "follow".to_owned(),
        Call::Unsubscribe { acknowledged } => {
            let one = |(at, offset): &(PartitionName, u64)| format!("{} below {offset}", part(at));
            let all: Vec<String> = acknowledged.iter().map(one).collect();
            format!("unsubscribe, acknowledged: {}", all.join(", "))
        }
        Call::Kafka(call) => truncate(&format!("Kafka {call:?}"), TEXT_CHARS_MAX),
        Call::Amqp(call) => format!("{call:?} over AMQP"),
        Call::Consumer(call) => format!("{call:?}"),
        Call::Ledger(call) => truncate(&format!("{call:?}"), TEXT_CHARS_MAX),
        Call::Compaction(call) => format!("{call:?} on a compacted topic"),
        Call::Unit(call) => truncate(&format!("{call:?}"), TEXT_CHARS_MAX),
        Call::Events(call) => truncate(&format!("{call:?} on the event store"), TEXT_CHARS_MAX),
        Call::Schemas(call) => truncate(&format!("{call:?}"), TEXT_CHARS_MAX),
        Call::Count { queue } => format!("count {queue}"),
        Call::Group { group, call } => format!("{}, {group}{}", call.name(), group_arguments(call)),
    }
}

fn partition_list(partitions: &[PartitionName]) -> String {
    partitions.iter().map(part).collect::<Vec<_>>().join(", ")
}

fn offsets(offsets: &[(PartitionName, u64)]) -> String {
    let one = |(at, offset): &(PartitionName, u64)| format!("{} {offset}", part(at));
    offsets.iter().map(one).collect::<Vec<_>>().join(", ")
}

fn group_arguments(call: &GroupCall) -> String {
    match call {
        GroupCall::GiveUp(partitions) => format!(": {}", partition_list(partitions)),
        GroupCall::Commit(committed) => format!(": {}", offsets(committed)),
        GroupCall::Join { session_ms } => format!(", session timeout {session_ms} ms"),
        GroupCall::Resume
        | GroupCall::Poll
        | GroupCall::Leave
        | GroupCall::Describe
        | GroupCall::Gather => String::new(),
    }
}

fn group_response(response: &GroupResponse) -> String {
    match response {
        GroupResponse::Assigned(Assignment { member, epoch, partitions }) => {
            let one = |(at, offset): &(PartitionName, Option<u64>)| match offset {
                Some(offset) => format!("{} from {offset}", part(at)),
                None => part(at),
            };
            let all = partitions.iter().map(one).collect::<Vec<_>>().join(", ");
            format!("{member} in epoch {epoch}: {all}")
        }
        GroupResponse::Committed { refused } if refused.is_empty() => "committed".to_owned(),
        GroupResponse::Committed { refused } => format!("rejected: {}", partition_list(refused)),
        GroupResponse::Offsets(committed) => offsets(committed),
        GroupResponse::Readers(readers) => {
            let one = |(at, members): &(PartitionName, Vec<String>)| {
                format!("{} owned by {}", part(at), members.join(" and "))
            };
            readers.iter().map(one).collect::<Vec<_>>().join(", ")
        }
    }
}

/// Formats the outcome of an operation.
pub fn outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Ok(response) => format!("ok, {}", self::response(response)),
        Outcome::Rejected(rejection) => {
            format!("rejected, {}: {}", rejection.kind, truncate(&rejection.text, TEXT_CHARS_MAX))
        }
        Outcome::Unknown(reason) => format!("unknown, {}", truncate(reason, TEXT_CHARS_MAX)),
    }
}

fn response(response: &OpResponse) -> String {
    match response {
        OpResponse::Produced { offset: Some(offset) } => format!("offset {offset}"),
        OpResponse::Produced { offset: None } => "duplicate, offset unknown".to_owned(),
        OpResponse::Fetched { records, high_watermark, log_start, next } => {
            let offsets = match (records.first(), records.last()) {
                (Some(first), Some(last)) => {
                    format!("{} records {}..={}", records.len(), first.offset, last.offset)
                }
                _ => "nothing".to_owned(),
            };
            format!("{offsets}, high watermark {high_watermark}, start {log_start}, next {next}")
        }
        OpResponse::Offset(offset) => format!("{offset}"),
        OpResponse::LogStart(start) => format!("log start {start}"),
        OpResponse::Topic { id, partitions, settings } => {
            format!("topic {id}, {partitions} partitions, {settings:?}")
        }
        OpResponse::Settings(settings) => format!("{settings:?}"),
        OpResponse::Partitions(partitions) => format!("{partitions} partitions"),
        OpResponse::Consumers(count) => format!("{count} consumers"),
        OpResponse::Done => "done".to_owned(),
        OpResponse::Published { queues } => format!("stored in {queues} queues"),
        OpResponse::Redrives { under_way, failed, stranded } => {
            format!("in progress: {under_way}, {failed} failed, {stranded} messages stranded")
        }
        OpResponse::KafkaRead(read) => {
            let (count, next) = (read.records.len(), read.next);
            format!("{count} records below offset {next}, high watermark {}", read.high_watermark)
        }
        OpResponse::Followed(None) => "nothing".to_owned(),
        OpResponse::Followed(Some((at, records))) => {
            let offsets: Vec<String> = records.iter().map(|one| one.offset.to_string()).collect();
            format!("{} {}", part(at), offsets.join(", "))
        }
        OpResponse::Messages(messages) => format!("{} messages", messages.len()),
        OpResponse::Scanned(scan) => {
            let end = truncate(scan.error.as_deref().unwrap_or("complete"), TEXT_CHARS_MAX);
            format!("{} records below offset {}, {end}", scan.records.len(), scan.next)
        }
        OpResponse::Unit(UnitResponse::Records(records)) => format!("{} records", records.len()),
        OpResponse::Unit(response) => truncate(&format!("{response:?}"), TEXT_CHARS_MAX),
        OpResponse::Events(response) => truncate(&format!("{response:?}"), TEXT_CHARS_MAX),
        OpResponse::Schemas(response) => truncate(&format!("{response:?}"), TEXT_CHARS_MAX),
        OpResponse::Counted(counts) => format!("{counts:?}"),
        OpResponse::Group(response) => group_response(response),
        OpResponse::Sent { message_id, duplicate } => {
            format!("{message_id}{}", if *duplicate { ", duplicate" } else { "" })
        }
        OpResponse::Received(deliveries) => {
            let one = |delivery: &kontiki_checks::history::Delivery| {
                let kontiki_checks::history::Delivery { message_id, number, .. } = delivery;
                format!("{message_id} ({number})")
            };
            deliveries.iter().map(one).collect::<Vec<_>>().join(", ")
        }
        OpResponse::Settled { done: true, .. } => "settled".to_owned(),
        OpResponse::Settled { done: false, .. } => "lease expired".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_formatted_as_one_line() {
        let event = Event::Log { node: "n1".to_owned(), text: "a\nb\u{1b}[0m".repeat(200) };
        let line = line(&TimedEvent { at: 61_002, event });
        assert!(line.starts_with("   61.002 s  n1  log: a b [0ma b"), "{line}");
        assert!(!line.contains(char::is_control) && line.ends_with('…'), "{line}");
    }
}
