//! Dead-letter history in RabbitMQ's format: `x-death`, `x-first-death-*` and `x-last-death-*`.

use amq_protocol::types::{AMQPValue, FieldTable};
use kontiki_broker::queues::{Death, death_summary, deaths, first_death};
use kontiki_records::Header;

use crate::topology::local;

/// Builds the `x-death` and related headers of a dead-lettered message. `expiration` is its
/// original `expiration` property.
pub(super) fn entries(
    headers: &[Header],
    expiration: Option<&[u8]>,
) -> Vec<(&'static str, AMQPValue)> {
    let deaths = deaths(headers);
    let Some(last) = deaths.first() else { return Vec::new() };
    let first = first_death(headers, &deaths);
    let tables = deaths.iter().enumerate();
    let tables = tables.map(|(at, death)| table(death, expiration.filter(|_| at == first)));
    let mut entries = vec![("x-death", array(tables))];
    entries.extend(death_summary(&deaths[first], last).map(|(name, it)| (name, string(it))));
    entries
}

/// Builds one `x-death` entry. As in RabbitMQ, a repeat changes only its count.
fn table(death: &Death, expiration: Option<&[u8]>) -> AMQPValue {
    let (mut table, route) = (FieldTable::default(), &death.first);
    let values = [local(&death.queue), &death.reason, local(&route.exchange)].map(string);
    for (name, value) in ["queue", "reason", "exchange"].into_iter().zip(values) {
        table.insert(name.into(), value);
    }
    let seconds = u64::try_from(route.time_ms / 1_000).unwrap_or_default();
    table.insert("count".into(), AMQPValue::LongLongInt(death.count.cast_signed()));
    table.insert("time".into(), AMQPValue::Timestamp(seconds));
    table.insert("routing-keys".into(), array(route.routing_keys.iter().map(string)));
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
