//! `Append` and `AppendBatch`.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use kontiki_broker::events::request::{Append, AppendOutcome};
use kontiki_broker::events::{DEFAULT_STORE, conflict_error};
use kontiki_broker::{Code, Error, Kind};
use kontiki_proto::v1;

use super::wire::{append_from_wire, appended_to_wire, conflict_to_wire, without_conflict};
use crate::call::Call;
use crate::deadline::Deadline;
use crate::{Service, size};

/// Maximum number of appends in a batch.
const APPENDS_MAX: usize = 1_000;
/// Maximum encoded size of a `StreamRevision`, without the stream's name.
const REVISION_BYTES: usize = 18;
/// Maximum encoded size of a successful `AppendResult`, without its `StreamRevision`s.
const RESULT_BYTES: usize = 24;

/// The appends of a batch that go to one store, and their indexes in the batch.
#[derive(Default)]
struct Group {
    indexes: Vec<usize>,
    appends: Vec<Append>,
}

pub(super) async fn append(
    service: &Service,
    request: v1::AppendRequest,
) -> Result<v1::AppendResponse, Error> {
    let (store, append) = append_from_wire(request)?;
    let result = service.session.append_events(&store, vec![append]).await?.pop();
    let outcome = result.ok_or_else(|| Error::internal("an append has no result"))??;
    without_conflict(outcome).map(appended_to_wire)
}

/// Sends the appends of each store as one request. Stores do not wait for each other.
pub(super) async fn append_batch(
    service: &Service,
    request: v1::AppendBatchRequest,
    call: Call,
) -> Result<v1::AppendBatchResponse, Error> {
    let bytes_max = service.options.answer_bytes_max;
    check_batch(&request.appends, bytes_max)?;
    let mut response = v1::AppendBatchResponse::default();
    response.results.resize_with(request.appends.len(), v1::AppendResult::default);
    let mut groups: BTreeMap<String, Group> = BTreeMap::new();
    for (index, wire) in request.appends.into_iter().enumerate() {
        match append_from_wire(wire) {
            Ok((store, append)) => {
                // The default store has two names, and its appends must stay in order.
                let store = if store == DEFAULT_STORE { String::new() } else { store };
                let group = groups.entry(store).or_default();
                group.indexes.push(index);
                group.appends.push(append);
            }
            Err(error) => response.results[index] = service.append_result(Err(error)),
        }
    }
    let calls =
        groups.into_iter().map(|(store, it)| service.append_group(store, it, call.deadline));
    for (indexes, outcomes) in join_all(calls).await {
        for (index, outcome) in indexes.into_iter().zip(outcomes) {
            response.results[index] = service.append_result(outcome);
        }
    }
    // A client that cannot read the response would not learn which appends are stored.
    let has_conflicts = response.results.iter().any(|result| result.conflicts.len() > 1);
    if has_conflicts && size::with_envelope(&response) > bytes_max {
        response.results.iter_mut().for_each(|result| result.conflicts.truncate(1));
    }
    Ok(response)
}

impl Service {
    /// Returns the group's indexes, and an outcome for each.
    async fn append_group(
        &self,
        store: String,
        group: Group,
        deadline: Deadline,
    ) -> (Vec<usize>, Vec<Result<AppendOutcome, Error>>) {
        let Group { indexes, appends } = group;
        let outcomes = deadline.within("AppendBatch", self.session.append_events(&store, appends));
        let outcomes = outcomes.await.unwrap_or_else(|error| vec![Err(error); indexes.len()]);
        (indexes, outcomes)
    }

    fn append_result(&self, outcome: Result<AppendOutcome, Error>) -> v1::AppendResult {
        let mut wire = v1::AppendResult::default();
        match outcome {
            Ok(AppendOutcome::Appended(it)) => wire.appended = Some(appended_to_wire(it)),
            Ok(AppendOutcome::Conflict(conflicts)) => {
                let error = conflict_error(&conflicts);
                if error.code == Code::APPEND_CONFLICT {
                    wire.conflicts = conflicts.into_iter().map(conflict_to_wire).collect();
                }
                wire.error = Some(self.wire_error(error));
            }
            Err(error) => wire.error = Some(self.wire_error(error)),
        }
        wire
    }
}

/// Checks the number of appends, and that their results fit into one response. A single append may
/// exceed `bytes_max`, because it cannot be split.
fn check_batch(appends: &[v1::AppendRequest], bytes_max: usize) -> Result<(), Error> {
    if !(1..=APPENDS_MAX).contains(&appends.len()) {
        let expected = format!("1 to {APPENDS_MAX}");
        return Err(Error::invalid("the number of appends", appends.len(), &expected));
    }
    let result_bytes = |append: &v1::AppendRequest| {
        let runs = append.events.chunk_by(|one, next| one.stream == next.stream);
        RESULT_BYTES + runs.map(|run| REVISION_BYTES + run[0].stream.len()).sum::<usize>()
    };
    let bytes: usize = appends.iter().map(result_bytes).sum();
    if appends.len() == 1 || bytes <= bytes_max {
        return Ok(());
    }
    let detail = format!(
        "the results of the appends need up to {bytes} bytes, but grpc.answer_bytes_max is \
         {bytes_max}: send fewer appends in one batch"
    );
    Err(Error::new(Kind::Invalid, Code::BATCH_TOO_LARGE, detail))
}
