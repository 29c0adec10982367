//! The `kontiki.dlq.*` headers that record why and from where a message moved to another queue.

use std::fmt::Write as _;

use bytes::Bytes;
use kontiki_base::batch::Record;
use kontiki_records::Header;
use kontiki_state::queue::read::OutboxRow;
use kontiki_state::queue::{FailedAttempt, FailureHistory, FailureKind, RedriveSpec};

use crate::messages::address::caller_deadline;
use crate::messages::message::{DELIVER_AT, EXPIRES_AT, SENT_AT};
use crate::messages::path::PATH;
use crate::messages::receipt::Ids;
use crate::messages::webhook::{MESSAGE_ID, QUALIFIED};
use crate::messages::{deaths, origin};

/// Header that names the queue from which a message was first dead-lettered.
pub const ORIGINAL_QUEUE: &[u8] = b"kontiki.dlq.original-queue";
/// Header with the reason why a message was last dead-lettered.
pub const REASON: &[u8] = b"kontiki.dlq.reason";
const ORIGINAL_ID: &str = "kontiki.dlq.original-id";
/// Headers that are set when a message is first dead-lettered, and kept afterwards.
const FIRST: [&str; 4] = [
    ORIGINAL_ID,
    "kontiki.dlq.original-queue",
    "kontiki.dlq.first-failed-at",
    "kontiki.dlq.original-sent-at",
];
/// Headers that are overwritten each time a message is dead-lettered.
const LATEST: [&str; 7] = [
    "kontiki.dlq.source",
    "kontiki.dlq.reason",
    "kontiki.dlq.failed-at",
    "kontiki.dlq.deliveries",
    "kontiki.dlq.retry-count",
    ATTEMPTS,
    ERROR,
];
/// Header with the message's latest failed deliveries, oldest first, as JSON.
const ATTEMPTS: &str = "kontiki.dlq.attempts";
/// Header with the last error text that a consumer reported.
const ERROR: &str = "kontiki.dlq.error";

/// Converts a stored record without changing it.
pub fn unchanged(record: kontiki_records::Record) -> Record {
    let kontiki_records::Record { key, value, headers, timestamp, .. } = record;
    let headers = headers.iter().collect();
    Record { key, value, headers, timestamp_ms: timestamp.max(0) }
}

/// Returns the expiry time that a message's sender has set, on the wall clock.
pub(crate) fn sent_expiry_ms(headers: &[Header]) -> Option<i64> {
    deaths::text(headers, EXPIRES_AT)?.parse().ok()
}

/// Prepares a record for a move to another queue. Adds no headers, so the record does not grow.
pub fn bare(record: kontiki_records::Record) -> Record {
    let mut record = unchanged(record);
    // Remove the timing headers, which apply only to the source queue. A request keeps its expiry,
    // because that is when its sender stops waiting for a reply.
    let is_request = caller_deadline(&record.headers).is_some();
    let is_obsolete = |header: &Header| {
        header.name == DELIVER_AT.as_bytes()
            || header.name == SENT_AT.as_bytes()
            || header.name == EXPIRES_AT.as_bytes() && !is_request
    };
    record.headers.retain(|header| !is_obsolete(header));
    record
}

/// Adds the dead-letter headers to a record that moves to another queue. `direct` means that the
/// move bypasses exchanges, and `is_qualified` refers to the message's id in `source`.
pub fn envelope(
    source: &str,
    (ids, is_qualified): (&Ids, bool),
    direct: bool,
    outgoing: &OutboxRow,
    history: Option<&FailureHistory>,
    edits: Option<&RedriveSpec>,
    record: kontiki_records::Record,
) -> Record {
    let target = outgoing.transfer.explicit_target();
    // A redrive keeps due and expiry times, except those of a kept message.
    let keeps_times = target.is_some() && outgoing.message.kept_for.is_none();
    let mut record = if keeps_times { unchanged(record) } else { bare(record) };
    let headers = &mut record.headers;
    headers.retain(|header| header.name != SENT_AT.as_bytes());
    // The copies that a delay queue's exchange makes are new to their consumers, and must differ.
    let is_published = target.is_none() && !direct && outgoing.message.acquired == 0;
    if !is_published && deaths::text(headers, MESSAGE_ID).is_none() {
        // A redriven dead letter was delivered in the queue in which it failed.
        let is_dead_letter = target.is_some() && deaths::text(headers, PATH).is_some();
        let original = deaths::text(headers, ORIGINAL_ID).filter(|_| is_dead_letter);
        let id = original.map_or_else(|| ids.message_id(outgoing.offset), str::to_owned);
        headers.push(Header::new(MESSAGE_ID, id));
        headers.retain(|header| header.name != QUALIFIED.as_bytes());
        headers.extend(is_qualified.then(|| Header::new(QUALIFIED, "")));
    }
    // A move to a queue that the operator named clears the message's dead-letter history.
    if let Some(target) = target {
        origin::restore(headers, source, target);
        deaths::clear(headers);
    } else {
        let sent = record.timestamp_ms.to_string();
        let since = outgoing.since_ms.to_string();
        let first = [ids.message_id(outgoing.offset), source.to_owned(), since.clone(), sent];
        for (name, text) in FIRST.into_iter().zip(first) {
            if headers.iter().all(|header| header.name != name.as_bytes()) {
                headers.push(Header::new(name, text));
            }
        }
        headers.retain(|header| LATEST.iter().all(|name| header.name != name.as_bytes()));
        let latest = [
            source.to_owned(),
            outgoing.transfer.reason().to_owned(),
            since,
            outgoing.message.acquired.to_string(),
            outgoing.message.failed.to_string(),
        ];
        headers.extend(LATEST.into_iter().zip(latest).map(|(name, text)| Header::new(name, text)));
        deaths::add(headers, source, outgoing.transfer.reason(), outgoing.since_ms, direct);
        if let Some(FailureHistory { attempts, error }) = history {
            headers.push(Header::new(ATTEMPTS, json(attempts)));
            if !error.is_empty() {
                headers.push(Header::new(ERROR, error.clone()));
            }
        }
    }
    if let Some(edits) = edits {
        edit(edits, headers);
    }
    record
}

/// Applies the header changes requested for a redrive (a bulk move to other queues).
fn edit(edits: &RedriveSpec, headers: &mut Vec<Header>) {
    let RedriveSpec { set_headers, remove_headers, .. } = edits;
    let named = |name: &str, header: &Header| header.name == name.as_bytes();
    headers.retain(|header| {
        let removed = remove_headers.iter().any(|name| named(name, header));
        !removed && !set_headers.iter().any(|(name, _)| named(name, header))
    });
    let own = set_headers.iter().map(|(name, value)| Header {
        name: Bytes::copy_from_slice(name.as_bytes()),
        value: Some(Bytes::copy_from_slice(value)),
    });
    headers.extend(own);
}

/// Formats attempts as `[{"at_ms":1700000000000,"how":"released","class":"timeout"}]`.
fn json(attempts: &[FailedAttempt]) -> String {
    let mut text = String::from("[");
    for (number, FailedAttempt { at_ms, kind: how, class }) in attempts.iter().enumerate() {
        let comma = if number > 0 { "," } else { "" };
        let how = match how {
            FailureKind::Released => "released",
            FailureKind::LeaseExpired => "lease-ended",
            FailureKind::Rejected => "rejected",
        };
        // An error class has no characters that need JSON escaping.
        let class =
            if class.is_empty() { String::new() } else { format!(",\"class\":\"{class}\"") };
        write!(text, "{comma}{{\"at_ms\":{at_ms},\"how\":\"{how}\"{class}}}")
            .expect("writing to a String cannot fail");
    }
    text.push(']');
    text
}

#[cfg(test)]
mod tests {
    use kontiki_state::queue::{Message, Transfer};
    use kontiki_storage::id::{Offset, PartitionId};

    use super::*;

    fn outgoing(transfer: Transfer) -> OutboxRow {
        let message = Message {
            acquired: 3,
            failed: 2,
            class: 255,
            group: None,
            expires_ms: None,
            history: true,
            first_acquired_ms: None,
            immediate: false,
            steps: 0,
            is_sqs_delivery: false,
            ttl_after_delay: false,
            is_restored: false,
            interrupted: 0,
            own_expires_ms: None,
            is_renewed_delivery: false,
            is_retried: false,
            kept_for: None,
        };
        OutboxRow { offset: Offset(7), transfer, message, since_ms: 9_000 }
    }

    fn moved(
        transfer: Transfer,
        history: Option<&FailureHistory>,
        headers: &[Header],
    ) -> Vec<String> {
        let limits = &kontiki_base::batch::STORED_LIMITS;
        let mut builder = kontiki_records::BatchBuilder::new(*limits);
        builder.push(1_000, None, Some(b"body"), headers).unwrap();
        let batch = builder.finish(kontiki_records::Compression::None, None).unwrap();
        let record = batch.records(limits).unwrap().next().unwrap().unwrap();
        let ids = Ids::without_eras(PartitionId(5));
        let record =
            envelope("jobs", (&ids, false), true, &outgoing(transfer), history, None, record);
        let shown = |header: &Header| {
            let value = header.value.as_deref().unwrap_or_default();
            format!("{} {}", header.name_lossy(), String::from_utf8_lossy(value))
        };
        record.headers.iter().map(shown).collect()
    }

    #[test]
    fn a_dead_letter_carries_its_failure_history() {
        let attempt =
            |at_ms, how, class: &str| FailedAttempt { at_ms, kind: how, class: class.to_owned() };
        let history = FailureHistory {
            attempts: vec![
                attempt(7_000, FailureKind::Released, "timeout"),
                attempt(8_000, FailureKind::LeaseExpired, ""),
                attempt(9_000, FailureKind::Rejected, "http.500"),
            ],
            error: "it said \"no\"".to_owned(),
        };
        let previous = [
            Header::new(ERROR, "of a former move".to_owned()),
            Header::new("kontiki.dlq.original-queue", "first".to_owned()),
        ];
        let headers = moved(Transfer::Rejected, Some(&history), &previous);
        let attempts = "kontiki.dlq.attempts [{\"at_ms\":7000,\"how\":\"released\",\
                        \"class\":\"timeout\"},{\"at_ms\":8000,\"how\":\"lease-ended\"},\
                        {\"at_ms\":9000,\"how\":\"rejected\",\"class\":\"http.500\"}]";
        let count = |text: &str| headers.iter().filter(|header| *header == text).count();
        assert_eq!(count(attempts), 1, "{headers:?}");
        assert_eq!(count("kontiki.dlq.error it said \"no\""), 1, "{headers:?}");
        assert_eq!(count("kontiki.dlq.error of a former move"), 0, "{headers:?}");
        assert_eq!(count("kontiki.dlq.original-queue first"), 1, "{headers:?}");
        assert_eq!(count("kontiki.dlq.reason rejected"), 1, "{headers:?}");
    }

    #[test]
    fn the_path_grows_until_an_operator_moves_the_message() {
        let previous = [Header::new(PATH, "retry expired 2, jobs rejected 2".to_owned())];
        let headers = moved(Transfer::Rejected, None, &previous);
        let path = "kontiki.dlq.path jobs rejected 3, retry expired 2";
        assert_eq!(headers.iter().filter(|header| header.starts_with(PATH)).count(), 1);
        assert!(headers.iter().any(|header| header == path), "{headers:?}");
        let headers = moved(Transfer::Diverted { target: "jobs".to_owned() }, None, &previous);
        assert_eq!(headers, ["kontiki.dlq.message-id 5-7"]);
    }

    #[test]
    fn a_moved_message_keeps_the_id_that_its_consumer_knows() {
        let redrive = || Transfer::Diverted { target: "jobs".to_owned() };
        let (original, path) = (Header::new(ORIGINAL_ID, "1-0"), Header::new(PATH, "a rejected 1"));
        for (transfer, previous, expected) in [
            (Transfer::Rejected, vec![], "5-7"),
            (Transfer::Rejected, vec![Header::new(MESSAGE_ID, "2-0")], "2-0"),
            (redrive(), vec![Header::new(MESSAGE_ID, "2-0"), original.clone()], "2-0"),
            // An earlier release has dead-lettered the first, and has also redriven the second.
            (redrive(), vec![original.clone(), path], "1-0"),
            (Transfer::Rejected, vec![original], "5-7"),
        ] {
            let mut headers = moved(transfer, None, &previous);
            headers.retain(|header| header.starts_with(MESSAGE_ID));
            assert_eq!(headers, [format!("{MESSAGE_ID} {expected}")]);
        }
    }

    #[test]
    fn earlier_attempts_are_removed_if_no_delivery_failed() {
        let previous = [Header::new(ATTEMPTS, "[]".to_owned())];
        let headers = moved(Transfer::Expired, None, &previous);
        assert!(headers.iter().all(|header| !header.starts_with(ATTEMPTS)), "{headers:?}");
        assert!(headers.contains(&"kontiki.dlq.reason expired".to_owned()), "{headers:?}");
    }
}
