//! Appends with KurrentDB's rules for repeated event ids.
//!
//! Natively, a stored id always marks a retry. In KurrentDB, an append that expects a revision is a
//! retry only if its events are stored right after that revision; otherwise ids are ignored. An
//! append that expects no particular revision is a retry if its first event is stored.

use kontiki_broker::events::event::{METADATA_PREFIX, NewEvent};
use kontiki_broker::events::request::{
    Append, AppendOutcome, Appended, Conflict, Expected, IdCheck, StreamRow, StreamStatus,
};
use kontiki_broker::events::{SETTINGS_STREAM, Turn, restricts_reads};
use kontiki_broker::{Code, Error, Kind, Session};
use serde_json::Value;
use tonic::Status;

use crate::error::{status, unsupported};
use crate::persistent::parked;

/// The most events that a store accepts in one append.
const EVENTS_MAX: usize = 10_000;
/// The largest stream metadata that a store accepts.
const METADATA_BYTES_MAX: usize = 64 << 10;
/// A condition that never holds, so that an append only reports on its ids or its stream.
const NEVER: Expected = Expected::Count(u64::MAX);

/// A condition that does not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Mismatch {
    pub(crate) stream: String,
    pub(crate) expected: Expected,
    pub(crate) actual: StreamRow,
}

impl Mismatch {
    /// Returns the conflicts on streams. This API has no tag conditions.
    pub(crate) fn all(conflicts: Vec<Conflict>) -> Vec<Self> {
        let convert = |conflict| match conflict {
            Conflict::Stream { stream, expected, actual } => {
                Some(Self { stream, expected, actual })
            }
            Conflict::Tags { .. } => None,
        };
        conflicts.into_iter().filter_map(convert).collect()
    }

    /// Whether KurrentDB reports a deleted stream instead of a wrong revision.
    pub(crate) fn is_deleted(&self) -> bool {
        self.actual.status == StreamStatus::Tombstoned
            || (self.actual.status == StreamStatus::Deleted && self.expected == Expected::Exists)
    }

    /// Returns the stream's last revision, which a soft delete does not reset.
    pub(crate) fn last_revision(&self) -> Option<u64> {
        self.actual.count.checked_sub(1)
    }

    /// Returns the last revision, or -1 if there is none.
    pub(crate) fn actual_number(&self) -> i64 {
        self.last_revision().map_or(-1, u64::cast_signed)
    }

    /// Returns the expected revision, or the API's negative number for another expectation.
    pub(crate) fn expected_number(&self) -> i64 {
        match self.expected {
            Expected::NoStream => -1,
            Expected::Any => -2,
            Expected::Exists => -4,
            Expected::Revision(revision) => revision.cast_signed(),
            Expected::Count(count) => count.wrapping_sub(1).cast_signed(),
        }
    }
}

/// The reason why an append stored nothing, or may not have.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Never empty.
    Conflict(Vec<Mismatch>),
    TooLarge {
        message: String,
        bytes: usize,
        bytes_max: usize,
    },
    Other(Status),
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        Self::Other(status)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        if error.code == Code::APPEND_TOO_LARGE {
            // Only the message has the two sizes, and clients want them as numbers.
            let words = error.detail.split(|letter: char| !letter.is_ascii_digit());
            let mut numbers = words.filter_map(|word| word.parse().ok());
            if let (Some(bytes), Some(bytes_max)) = (numbers.next(), numbers.next()) {
                return Self::TooLarge { message: error.detail, bytes, bytes_max };
            }
        }
        Self::Other(status(error))
    }
}

/// An append that is being received.
#[derive(Debug, Clone)]
pub(crate) struct Builder {
    append: Append,
    bytes: usize,
    bytes_max: usize,
}

impl Builder {
    /// `bytes_max` bounds the memory. The store's own limit is checked when the append is complete.
    pub(crate) fn new(bytes_max: usize) -> Self {
        let append = Append { ids: IdCheck::IdOnly, allows_reserved: true, ..Append::default() };
        Self { append, bytes: 0, bytes_max }
    }

    pub(crate) fn require(&mut self, stream: String, expected: Expected) {
        self.append.conditions.push((stream, expected));
    }

    pub(crate) fn push(&mut self, event: NewEvent) -> Result<(), Failure> {
        check_supported(&event)?;
        refuse_rules(&event)?;
        self.bytes += event.record_bytes();
        let (bytes, bytes_max) = (self.bytes, self.bytes_max);
        if bytes > bytes_max {
            let message = format!(
                "the events exceed grpc.message_bytes_max = {bytes_max}: append fewer or smaller \
                 events"
            );
            return Err(Failure::TooLarge { message, bytes, bytes_max });
        }
        if self.append.events.len() == EVENTS_MAX {
            let message = format!("the append has more than {EVENTS_MAX} events: split it");
            return Err(Status::invalid_argument(message).into());
        }
        self.append.events.push(event);
        Ok(())
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn finish(self) -> Append {
        self.append
    }
}

/// Refuses an event for a stream that cannot have any.
fn check_supported(event: &NewEvent) -> Result<(), Status> {
    if event.stream == "$all" {
        return Err(Status::invalid_argument("$all is read-only: append to a stream"));
    }
    Ok(())
}

/// Refuses the access rules that are not enforced, so that nobody relies on them. Those for reads
/// cannot be: the right to read a store includes `$all` and its topic.
fn refuse_rules(event: &NewEvent) -> Result<(), Status> {
    const RIGHTS: &str = "grant rights on the store's topic instead";
    // An empty object replaces the rules that an earlier release has stored.
    if event.stream == SETTINGS_STREAM && event.data.trim_ascii() != b"{}" {
        return Err(unsupported("default $acl rules in $settings", RIGHTS));
    }
    let Some(described) = event.stream.strip_prefix(METADATA_PREFIX) else { return Ok(()) };
    // The store refuses malformed and oversized metadata.
    let data = event.data.get(..METADATA_BYTES_MAX).unwrap_or(&event.data);
    let metadata = serde_json::from_slice::<Value>(data).unwrap_or_default();
    match metadata.get("$acl") {
        Some(Value::Object(rules)) if rules.is_empty() => Ok(()),
        Some(Value::Null) | None => Ok(()),
        Some(_) if parked::is_parked(described) => {
            Err(unsupported("$acl on a parked stream", "grant rights on its queue instead"))
        }
        Some(rules @ Value::Object(_)) if restricts_reads(rules) => {
            let alternative = "remove them, and keep confidential streams in a store of their own";
            Err(unsupported("restricting reads with $r or $mr in $acl", alternative))
        }
        Some(Value::Object(_)) => Ok(()),
        Some(_) => Err(unsupported("an $acl that is not an object", "list the roles in it")),
    }
}

/// Performs one append.
pub(crate) async fn one(
    session: &Session,
    store: &str,
    mut append: Append,
) -> Result<Appended, Failure> {
    let mut truncations = Vec::new();
    if parked::is_written_by(&append) {
        truncations = Box::pin(parked::truncations(session, store, &append)).await?;
    }
    let mut first = attempt(session, store, append.clone()).await;
    if let Ok(AppendOutcome::Conflict(failed)) = &first
        && remove_met_checks(&mut append, failed)
    {
        first = attempt(session, store, append.clone()).await;
    }
    let appended = complete(session, store, append, first, &mut Turn::default()).await?;
    // After the append, whose conditions and permissions decide. A retry repeats this step.
    for (stream, before) in truncations {
        Box::pin(stream.truncate(before)).await?;
    }
    Ok(appended)
}

/// Removes the checks for "no stream" on tombstoned streams that the append does not write to.
/// KurrentDB counts them as met, and a tombstone is permanent. Returns whether there were any.
fn remove_met_checks(append: &mut Append, failed: &[Conflict]) -> bool {
    let (events, count) = (&append.events, append.conditions.len());
    for conflict in failed {
        if let Conflict::Stream { stream, expected: Expected::NoStream, actual } = conflict
            && actual.status == StreamStatus::Tombstoned
            && !events.is_empty()
            && events.iter().all(|event| event.stream != *stream)
        {
            append.conditions.retain(|(name, _)| name != stream);
        }
    }
    append.conditions.len() < count
}

/// Performs independent appends in order, and returns a result for each.
pub(crate) async fn all(
    session: &Session,
    store: &str,
    appends: Vec<Append>,
    mut turn: Turn,
) -> Vec<Result<Appended, Failure>> {
    if appends.is_empty() {
        return Vec::new();
    }
    let mut results = Vec::with_capacity(appends.len());
    if appends.iter().any(parked::is_written_by) {
        if let Err(error) = turn.wait_for_earlier().await {
            return appends.iter().map(|_| Err(error.clone().into())).collect();
        }
        for append in appends {
            results.push(Box::pin(one(session, store, append)).await);
        }
        return results;
    }
    let attempts = session.append_events_in_turn(store, appends.clone(), &mut turn).await;
    let attempts = attempts.unwrap_or_else(|error| vec![Err(error); appends.len()]);
    for (append, first) in appends.into_iter().zip(attempts) {
        let result = complete(session, store, append, first, &mut turn).await;
        if matches!(&result, Err(Failure::Other(status)) if !is_refusal(status)) {
            turn.fail();
        }
        results.push(result);
    }
    results
}

/// Whether a status concerns only its own append. After any other, the client retries.
pub(crate) fn is_refusal(status: &Status) -> bool {
    use tonic::Code::{FailedPrecondition, InvalidArgument, PermissionDenied, Unimplemented};
    matches!(status.code(), FailedPrecondition | InvalidArgument | PermissionDenied | Unimplemented)
}

async fn attempt(session: &Session, store: &str, append: Append) -> Result<AppendOutcome, Error> {
    let result = session.append_events(store, vec![append]).await?.pop();
    result.unwrap_or_else(|| Err(Error::internal("an append has no result")))
}

/// Returns the result of the first attempt, or appends again where KurrentDB ignores the ids.
async fn complete(
    session: &Session,
    store: &str,
    append: Append,
    first: Result<AppendOutcome, Error>,
    turn: &mut Turn,
) -> Result<Appended, Failure> {
    let stored = match first {
        Ok(AppendOutcome::Appended(stored)) => {
            if !stored.is_duplicate || is_retry(&append, &stored, &[]) {
                return Ok(stored);
            }
            Some(stored)
        }
        Ok(AppendOutcome::Conflict(failed)) => {
            return Err(Failure::Conflict(Mismatch::all(failed)));
        }
        Err(error) if error.code != Code::EVENT_ID_REUSED => return Err(error.into()),
        Err(error) => {
            // The other kind means that the append repeats an id within itself.
            if error.kind == Kind::Conflict {
                refuse_partial_retry(session, store, &append).await?;
            }
            None
        }
    };
    turn.wait_for_earlier().await?;
    match attempt(session, store, Append { ids: IdCheck::None, ..append.clone() }).await? {
        AppendOutcome::Appended(appended) => Ok(appended),
        AppendOutcome::Conflict(failed) => {
            let failed = Mismatch::all(failed);
            let retried = stored.filter(|stored| is_retry(&append, stored, &failed));
            retried.ok_or(Failure::Conflict(failed))
        }
    }
}

/// Whether the stored events are where the append's conditions would have put them. `states` shows
/// at which revision a soft-deleted stream began again.
fn is_retry(append: &Append, stored: &Appended, states: &[Mismatch]) -> bool {
    append.conditions.iter().all(|(stream, expected)| {
        let Some((_, last)) = stored.streams.iter().find(|(name, _)| name == stream) else {
            return true;
        };
        let count = append.events.iter().filter(|event| event.stream == *stream).count();
        let first = (last + 1).checked_sub(count as u64);
        let began_at = |state: &Mismatch| Some(state.actual.truncate_before) == first;
        match *expected {
            Expected::Any | Expected::Exists => true,
            Expected::NoStream => {
                first == Some(0) || states.iter().any(|it| it.stream == *stream && began_at(it))
            }
            Expected::Revision(revision) => {
                first.and_then(|it| it.checked_sub(1)) == Some(revision)
            }
            Expected::Count(count) => first == Some(count),
        }
    })
}

/// Given that only some ids of the append are stored, fails if its first one is, unless a condition
/// on the revision decides.
async fn refuse_partial_retry(
    session: &Session,
    store: &str,
    append: &Append,
) -> Result<(), Failure> {
    let Some(first) = append.events.first() else { return Ok(()) };
    let condition = append.conditions.iter().find(|(stream, _)| *stream == first.stream);
    let expected = condition.map_or(Expected::Any, |(_, expected)| *expected);
    if !matches!(expected, Expected::Any | Expected::Exists) {
        return Ok(());
    }
    let probe = |events| Append {
        events,
        conditions: vec![(first.stream.clone(), NEVER)],
        ids: IdCheck::IdOnly,
        allows_reserved: true,
        ..Append::default()
    };
    let id_outcome = attempt(session, store, probe(vec![first.clone()])).await?;
    if matches!(id_outcome, AppendOutcome::Conflict(_)) {
        return Ok(());
    }
    let AppendOutcome::Conflict(state) = attempt(session, store, probe(Vec::new())).await? else {
        return Err(Error::internal("an impossible condition held").into());
    };
    let failed = Mismatch::all(state).into_iter().map(|state| Mismatch { expected, ..state });
    Err(Failure::Conflict(failed.collect()))
}

#[cfg(test)]
mod tests {
    use kontiki_broker::testing::orders::{self, INVALID, VALID};
    use kontiki_broker::testing::{self, Disk, TestNode};

    use super::*;

    fn event(stream: &str, data: &'static str) -> NewEvent {
        NewEvent { stream: stream.to_owned(), data: data.into(), ..NewEvent::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn an_event_that_violates_the_schema_is_an_invalid_argument_of_its_own_append() {
        let node = Box::pin(TestNode::start(testing::start(&Disk::new(), 1_700_000_000_000))).await;
        let session = node.session();
        session.create_event_store("store").await.unwrap();
        let settings = orders::register(&session).await;
        session.alter_topic("store", settings, Vec::new(), false).await.unwrap();
        let append = |data| {
            let mut builder = Builder::new(1 << 20);
            builder
                .push(NewEvent { event_type: "Ordered".to_owned(), ..event("a", data) })
                .unwrap();
            builder.finish()
        };
        let results =
            Box::pin(all(&session, "store", vec![append(INVALID), append(VALID)], Turn::default()))
                .await;
        let [Err(Failure::Other(refusal)), Ok(_)] = &results[..] else { panic!("{results:?}") };
        assert_eq!(refusal.code(), tonic::Code::InvalidArgument);
        assert!(refusal.message().contains("/price"), "{refusal}");
    }

    /// Whether two events that are stored up to revision `last` are a retry.
    fn retries(expected: Expected, last: u64, states: &[Mismatch]) -> bool {
        let conditions = vec![("a".to_owned(), expected), ("b".to_owned(), Expected::Revision(9))];
        let append = Append { events: vec![event("a", ""); 2], conditions, ..Append::default() };
        let stored = Appended { streams: vec![("a".to_owned(), last)], ..Appended::default() };
        is_retry(&append, &stored, states)
    }

    #[test]
    fn a_retry_has_its_events_right_after_the_expected_revision() {
        assert!(retries(Expected::Revision(2), 4, &[]));
        assert!(!retries(Expected::Revision(4), 4, &[]));
        assert!(!retries(Expected::Revision(u64::MAX), 1, &[]));
        assert!(retries(Expected::NoStream, 1, &[]));
        assert!(!retries(Expected::NoStream, 4, &[]));
        assert!(retries(Expected::Any, 4, &[]));
    }

    #[test]
    fn the_first_append_after_a_soft_delete_can_be_retried() {
        let actual = StreamRow { truncate_before: 3, ..StreamRow::default() };
        let state = [Mismatch { stream: "a".to_owned(), expected: Expected::NoStream, actual }];
        assert!(retries(Expected::NoStream, 4, &state));
        assert!(!retries(Expected::NoStream, 5, &state));
    }

    #[test]
    fn a_tombstoned_stream_counts_as_no_stream_unless_it_is_written() {
        let actual = StreamRow { status: StreamStatus::Tombstoned, ..StreamRow::default() };
        let is_met = |checked: &str, expected| {
            let (stream, events) = (checked.to_owned(), vec![event("a", "")]);
            let conditions = vec![(stream.clone(), expected)];
            let mut append = Append { events, conditions, ..Append::default() };
            remove_met_checks(&mut append, &[Conflict::Stream { stream, expected, actual }])
        };
        assert!(is_met("b", Expected::NoStream));
        assert!(!is_met("a", Expected::NoStream) && !is_met("b", Expected::Exists));
    }

    #[test]
    fn access_rules_that_are_not_enforced_are_refused_by_name() {
        let enforced = r#"{"$acl": {"$r": "$all", "$w": "ann", "$d": [], "$mw": "$admins"}}"#;
        refuse_rules(&event("$$a", enforced)).expect("it restricts only writes");
        assert!(refuse_rules(&event("$$$persistentsubscription-a::g-parked", enforced)).is_err());
        for rules in [
            r#"{"$acl": {"$r": "ann"}}"#,
            r#"{"$acl": {"$mr": []}}"#,
            r#"{"$acl": "$userStreamAcl"}"#,
        ] {
            let error = refuse_rules(&event("$$a", rules)).expect_err("not supported");
            assert!(error.message().contains("$acl"), "{error}");
            refuse_rules(&event("a", rules)).expect("ordinary data");
        }
        for metadata in [r#"{"$acl": null}"#, r#"{"$acl": {}}"#, r#"{"$tb": 1}"#] {
            refuse_rules(&event("$$a", metadata)).expect("no rules");
        }
        assert!(refuse_rules(&event("$settings", r#"{"$userStreamAcl": {}}"#)).is_err());
        refuse_rules(&event("$settings", "{}")).expect("no rules");
        assert!(Builder::new(1 << 20).push(event("$$a", r#"{"$acl": {"$r": []}}"#)).is_err());
    }

    #[test]
    fn an_unfinished_append_is_limited_in_size_and_count() {
        let mut builder = Builder::new(event("a", "x").record_bytes());
        builder.push(event("a", "x")).expect("it fits");
        assert!(matches!(builder.push(event("a", "x")), Err(Failure::TooLarge { .. })));
        let mut builder = Builder::new(usize::MAX);
        let accepted = (0..=EVENTS_MAX).filter(|_| builder.push(event("a", "")).is_ok()).count();
        assert_eq!(accepted, EVENTS_MAX);
    }
}
