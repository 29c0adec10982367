//! Collects the ids by which messages can be found in a tracked queue, other than their own.

use kontiki_base::Error;
use kontiki_base::batch::Record;
use kontiki_records::Header;
use kontiki_state::queue::QueueSettings;
use kontiki_state::queue::tracking::{Alias, Aliases, alias_of, native_alias, sqs_alias};
use kontiki_storage::id::{Offset, PartitionId};

use crate::messages::message::{DEDUPLICATION, GatewayId};
use crate::messages::path::PATH;
use crate::state::Queues;

/// The headers whose value is an id of the message.
const ID_HEADERS: [&str; 4] =
    ["message-id", "kontiki.amqp.message-id", DEDUPLICATION, "kontiki.event.id"];
/// The headers that name the record from which a feed copied the message.
const RECORD_HEADERS: [&str; 3] =
    ["kontiki.source.topic", "kontiki.source.partition", "kontiki.source.offset"];
const ORIGINAL_ID: &str = "kontiki.dlq.original-id";
/// The header with the JSON envelope of an SNS notification, and the text before its UUID.
const NOTIFICATION: (&str, &str) = ("kontiki.sqs.notification", "\"MessageId\":\"");
/// Maximum number of aliases that a moved message keeps from its previous queue, oldest first.
/// Without a limit, each round of a retry loop would add some.
const INHERITED_MAX: usize = 8;

fn value<'a>(headers: &'a [Header], name: &str) -> Option<&'a [u8]> {
    let header = headers.iter().rfind(|header| header.name == name.as_bytes())?;
    header.value.as_deref().filter(|value| !value.is_empty())
}

/// Returns the aliases that a message's headers give it.
fn of_headers(headers: &[Header], settings: &QueueSettings) -> Vec<Alias> {
    let names = ID_HEADERS.into_iter().chain(settings.deduplication_header.as_deref());
    let mut all: Vec<Alias> = names.filter_map(|name| value(headers, name)).map(alias_of).collect();
    if let [Some(topic), Some(partition), Some(offset)] =
        RECORD_HEADERS.map(|name| value(headers, name))
    {
        all.push(alias_of(&[topic, partition, offset].join(&b'/')));
    }
    all
}

/// Returns the `MessageId` in a message's SNS envelope, if it has one.
fn notification_id(headers: &[Header]) -> Option<&[u8]> {
    let envelope = std::str::from_utf8(value(headers, NOTIFICATION.0)?).ok()?;
    let (_, rest) = envelope.split_once(NOTIFICATION.1)?;
    Some(rest.split_once('"')?.0.as_bytes())
}

/// Adds one message's aliases to those of its batch, each only once.
fn list(aliases: &mut Aliases, number: u32, own: impl IntoIterator<Item = Alias>) {
    let first = aliases.listed.len();
    for alias in own {
        if !aliases.listed[first..].contains(&(number, alias)) {
            aliases.listed.push((number, alias));
        }
    }
}

/// Returns the aliases of new messages, or `None` if they have none. `ids` has one entry for each
/// record if the queue is tracked, and is empty otherwise.
pub(crate) fn of_sent(
    records: &[Record],
    ids: &[Option<GatewayId>],
    settings: &QueueSettings,
) -> Option<Box<Aliases>> {
    let mut aliases = Aliases::default();
    for (number, (record, id)) in (0..).zip(records.iter().zip(ids)) {
        // A subscriber that receives through SQS sees an SQS `MessageId` too.
        aliases.sqs.extend(id.map(|_| number));
        let published = match id {
            Some(GatewayId::Sns(uuid)) => Some(Alias::of_uuid(*uuid)),
            Some(GatewayId::Sqs) | None => None,
        };
        let own = published.into_iter().chain(of_headers(&record.headers, settings));
        list(&mut aliases, number, own);
    }
    (!aliases.listed.is_empty() || !aliases.sqs.is_empty()).then(|| Box::new(aliases))
}

/// Adds the aliases of one send to those of a batch, in which its messages start at index `first`.
pub(crate) fn append(batch: &mut Option<Box<Aliases>>, own: Option<&Aliases>, first: u32) {
    let Some(own) = own else { return };
    let batch = batch.get_or_insert_default();
    batch.listed.extend(own.listed.iter().map(|(number, alias)| (first + number, *alias)));
    batch.sqs.extend(own.sqs.iter().map(|number| first + number));
}

impl Queues {
    pub(crate) fn origin_id(&self) -> Result<String, Error> {
        let id = self.node.catalog.read(|catalog| Some(catalog.cluster()?.origin_id().to_owned()));
        id.ok_or_else(|| Error::internal("a queue exists before its cluster"))
    }

    /// Adds the texts from which the state machine derives ids.
    pub(crate) fn complete_aliases(
        &self,
        queue: PartitionId,
        mut aliases: Option<Box<Aliases>>,
    ) -> Result<Option<Box<Aliases>>, Error> {
        if let Some(aliases) = &mut aliases {
            // The highest offset belongs to the latest restore from a backup, as new messages do.
            let last = self.ids(queue).message_id(Offset(u64::MAX));
            last.trim_end_matches('f').clone_into(&mut aliases.id_prefix);
            aliases.cluster = self.origin_id()?;
        }
        Ok(aliases)
    }

    /// Returns the aliases of messages that move from the queue `source` to a tracked queue with
    /// `settings`. Each message comes with its id and its aliases in `source`.
    pub(crate) fn aliases_of_moved<'a>(
        &self,
        source: &str,
        settings: &QueueSettings,
        messages: impl Iterator<Item = (&'a Record, String, Vec<Alias>)>,
    ) -> Result<Box<Aliases>, Error> {
        let cluster = self.origin_id()?;
        let mut aliases = Aliases { source: source.to_owned(), ..Aliases::default() };
        for (number, (Record { headers, .. }, id, mut own)) in (0..).zip(messages) {
            let first_id = value(headers, ORIGINAL_ID).unwrap_or(id.as_bytes());
            // Only a dead letter keeps its SQS `MessageId`; a redrive gives it a new one.
            aliases.sqs.extend(value(headers, PATH).is_none().then_some(number));
            own.truncate(INHERITED_MAX);
            own.extend([native_alias(first_id), sqs_alias(&cluster, first_id)]);
            own.extend(notification_id(headers).map(alias_of));
            own.extend(of_headers(headers, settings));
            own.push(native_alias(id.as_bytes()));
            list(&mut aliases, number, own);
        }
        Ok(Box::new(aliases))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(headers: &[(&'static str, &'static str)]) -> Record {
        let headers = headers.iter().map(|(name, value)| Header::new(name, *value)).collect();
        Record { key: None, value: None, headers, timestamp_ms: 0 }
    }

    #[test]
    fn coalesced_sends_keep_their_aliases() {
        let [topic, partition, offset] = RECORD_HEADERS;
        let copied = [(topic, "t"), (partition, "0"), (offset, "7"), ("kontiki.event.id", "e")];
        let records =
            [record(&[("message-id", "a"), ("kontiki.amqp.message-id", "a")]), record(&copied)];
        let own = of_sent(&records, &[Some(GatewayId::Sqs), None], &QueueSettings::default());
        let mut batch = None;
        append(&mut batch, own.as_deref(), 5);
        let batch = batch.unwrap();
        let ids = [(5, "a"), (6, "e"), (6, "t/0/7")];
        assert_eq!(batch.listed, ids.map(|(number, id)| (number, alias_of(id.as_bytes()))));
        assert_eq!(batch.sqs, [5]);
        assert_eq!(of_sent(&records, &[], &QueueSettings::default()), None);
    }

    #[test]
    fn the_id_of_a_notification_is_read_from_its_envelope() {
        let envelope = r#"{"Subject":"\"MessageId\":\"no\"","MessageId":"yes"}"#;
        let Record { headers, .. } = record(&[(NOTIFICATION.0, envelope)]);
        assert_eq!(notification_id(&headers), Some(&b"yes"[..]));
    }
}
