//! Dead-letter history in RabbitMQ's format: `x-death`, `x-first-death-*` and `x-last-death-*`.

use amq_protocol::types::{AMQPValue, FieldTable};
use kontiki_broker::queues::{Death, deaths};
use kontiki_records::Header;

use crate::topology::local;

const FIRST: [&str; 3] = ["x-first-death-queue", "x-first-death-reason", "x-first-death-exchange"];
const LAST: [&str; 3] = ["x-last-death-queue", "x-last-death-reason", "x-last-death-exchange"];

/// Builds the `x-death` and related headers of a dead-lettered message. `expiration` is its
/// original `expiration` property.
pub(super) fn entries(
    headers: &[Header],
    expiration: Option<&[u8]>,
) -> Vec<(&'static str, AMQPValue)> {
    let deaths = deaths(headers);
    let Some(last) = deaths.first() else { return Vec::new() };
    // Find the `x-death` entry of the first dead-lettering by its queue name: it is not always last
    // in the list.
    let original = headers.iter().find(|header| header.name == "kontiki.dlq.original-queue");
    let original = original.and_then(|header| header.value.as_deref());
    let first = deaths.iter().rposition(|death| Some(death.queue.as_bytes()) == original);
    let first = first.unwrap_or(deaths.len() - 1);
    let tables = deaths.iter().enumerate();
    let tables = tables.map(|(at, death)| table(death, expiration.filter(|_| at == first)));
    let mut entries = vec![("x-death", array(tables))];
    // Keep the `x-first-death-*` headers of a dead letter that a client has republished.
    if headers.iter().all(|header| header.name != FIRST[0]) {
        entries.extend(FIRST.into_iter().zip(summary(&deaths[first])));
    }
    entries.extend(LAST.into_iter().zip(summary(last)));
    entries
}

fn summary(death: &Death) -> [AMQPValue; 3] {
    [local(&death.queue), &death.reason, local(&death.exchange)].map(string)
}

fn table(death: &Death, expiration: Option<&[u8]>) -> AMQPValue {
    let mut table = FieldTable::default();
    for (name, value) in ["queue", "reason", "exchange"].into_iter().zip(summary(death)) {
        table.insert(name.into(), value);
    }
    let seconds = u64::try_from(death.time_ms / 1_000).unwrap_or_default();
    table.insert("count".into(), AMQPValue::LongLongInt(death.count.cast_signed()));
    table.insert("time".into(), AMQPValue::Timestamp(seconds));
    table.insert("routing-keys".into(), array(death.routing_keys.iter().map(string)));
    if let Some(expiration) = expiration {
        table.insert("original-expiration".into(), string(expiration));
    }
    AMQPValue::FieldTable(table)
}

fn string(text: impl AsRef<[u8]>) -> AMQPValue {
    AMQPValue::LongString(text.as_ref().into())
}

fn array(values: impl Iterator<Item = AMQPValue>) -> AMQPValue {
    AMQPValue::FieldArray(values.collect::<Vec<_>>().into())
}
