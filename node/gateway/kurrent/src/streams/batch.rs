//! The `BatchAppend` call: any number of appends, each in one or more requests.
//!
//! The appends that arrive together form a round, and share a commit. Rounds take effect in order.
//! On the store's leader, several are in flight.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;

use futures_util::Stream;
use futures_util::future::{Fuse, FutureExt as _};
use futures_util::stream::{FuturesOrdered, StreamExt as _};
use kontiki_broker::events::Turn;
use kontiki_broker::events::request::Expected;
use kontiki_broker::memory::Share;
use kontiki_broker::{Session, WriteWindow};
use kontiki_grpc::Reservations;
use tokio::sync::mpsc;
use tonic::{Code, Status};
use uuid::Uuid;

use super::target;
use crate::append::{self, Builder, Failure, Mismatch};
use crate::error::{detail, status, stream_deleted};
use crate::event::wire_name;
use crate::gateway::Gateway;
use crate::id;
use crate::wire::streams::{
    BadRequest, BatchConflict, BatchError, BatchRequest, BatchResponse, ProposedEvent,
    SizeExceeded, StreamReference, Success, batch_conflict, batch_response,
};
use crate::wire::{self, Empty};

/// Maximum number of requests in one round.
const ROUND_REQUESTS_MAX: usize = 512;
/// No further round starts while this many rounds, or bytes of events, are in flight.
const ROUNDS_MAX: usize = 64;
const IN_FLIGHT_BYTES_MAX: usize = 16 << 20;
/// Maximum number of appends on one call that still wait for their final request.
const UNFINISHED_MAX: usize = 256;

/// An append whose response has not been sent.
struct Pending {
    /// The response without its result.
    response: BatchResponse,
    stream: String,
    /// An invalid append is answered after its final request too.
    builder: Result<Builder, Failure>,
    shares: Vec<Share>,
    /// In milliseconds since 1970.
    deadline_ms: Option<i64>,
}

/// Serves the call until the client ends it.
pub(super) async fn serve(
    session: &Session,
    gateway: &Gateway,
    requests: impl Stream<Item = Result<BatchRequest, Status>> + Unpin,
    reservations: Reservations,
    responses: &mpsc::Sender<Result<BatchResponse, Status>>,
) -> Result<(), Status> {
    let mut rounds = requests.ready_chunks(ROUND_REQUESTS_MAX);
    let mut unfinished = Unfinished::new(Builder::new(gateway.limits.message_bytes_max));
    let (mut in_flight, mut bytes) = (FuturesOrdered::new(), 0);
    let (mut turn, mut successor) = (Some(Turn::default()), pin!(Fuse::terminated()));
    // An error that ends the call must not hide the results of the appends that have started.
    let (mut end, mut unsent) = (None, VecDeque::new());
    let mut window = WriteWindow::default();
    while end.is_none() || !in_flight.is_empty() || !unsent.is_empty() {
        let has_room = unsent.is_empty()
            && in_flight.len() < ROUNDS_MAX
            && bytes < IN_FLIGHT_BYTES_MAX
            && (window.is_open() || !session.is_congested());
        tokio::select! {
            biased;
            () = responses.closed(), if end.is_none() => end = Some(Ok(())),
            error = session.ended(), if end.is_none() => end = Some(Err(status(error))),
            // Rounds must complete and release their memory even if the client does not read.
            permit = responses.reserve(), if !unsent.is_empty() => {
                if let (Ok(permit), Some(response)) = (permit, unsent.pop_front()) {
                    permit.send(Ok(response));
                }
            }
            Some((size, slot, results)) = in_flight.next() => {
                window.finish(slot);
                bytes -= size;
                for result in results {
                    match result {
                        Ok(response) => unsent.push_back(response),
                        Err(error) => end = Some(Err(error)),
                    }
                }
                if in_flight.is_empty() {
                    turn = Some(Turn::default());
                }
            }
            next = &mut successor, if turn.is_none() => turn = Some(next),
            round = rounds.next(), if end.is_none() && turn.is_some() && has_room => {
                match round.map(|round| unfinished.add_all(round, &reservations)).transpose() {
                    Ok(Some(finished)) if finished.is_empty() => {}
                    Ok(Some(finished)) => {
                        let mut own = turn.take().expect("the branch requires a turn");
                        successor.set(own.successor(in_flight.len() + 1).fuse());
                        let builders = finished.iter().flat_map(|it| &it.builder);
                        let size: usize = builders.map(Builder::bytes).sum();
                        bytes += size;
                        let slot = window.start(size);
                        let performed = perform(session, &gateway.store, finished, own);
                        in_flight.push_back(performed.map(move |results| (size, slot, results)));
                    }
                    last => end = Some(last.map(drop)),
                }
            }
        }
    }
    end.unwrap_or(Ok(()))
}

/// Joins the requests of each append.
struct Unfinished {
    appends: BTreeMap<Uuid, Pending>,
    /// Each append begins as a copy of it.
    empty: Builder,
}

impl Unfinished {
    fn new(empty: Builder) -> Self {
        Self { appends: BTreeMap::new(), empty }
    }

    /// Returns the appends that these requests complete.
    fn add_all(
        &mut self,
        requests: Vec<Result<BatchRequest, Status>>,
        reservations: &Reservations,
    ) -> Result<Vec<Pending>, Status> {
        let mut finished = Vec::new();
        for request in requests {
            finished.extend(self.add(request?, reservations.next())?);
        }
        Ok(finished)
    }

    /// Returns the request's append if it is now complete.
    fn add(
        &mut self,
        request: BatchRequest,
        share: Option<Share>,
    ) -> Result<Option<Pending>, Status> {
        let id = id::decode(request.correlation_id.as_ref())?;
        let mut pending = self.appends.remove(&id).unwrap_or_else(|| self.begin(&request));
        pending.builder =
            pending.builder.and_then(|it| extend(it, &pending.stream, request.events));
        match pending.builder {
            Ok(_) => pending.shares.extend(share),
            Err(_) => pending.shares.clear(),
        }
        if request.is_final {
            return Ok(Some(pending));
        }
        if self.appends.len() == UNFINISHED_MAX {
            return Err(Status::resource_exhausted(format!(
                "more than {UNFINISHED_MAX} appends on this call are unfinished: send their final \
                 requests first"
            )));
        }
        self.appends.insert(id, pending);
        Ok(None)
    }

    fn begin(&self, request: &BatchRequest) -> Pending {
        use batch_response::Expected as Echo;
        let mut response = BatchResponse {
            correlation_id: request.correlation_id.clone(),
            stream: Some(wire::StreamName::default()),
            ..BatchResponse::default()
        };
        let (stream, builder) = match target::decode(request.target.as_ref()) {
            Ok((stream, expected)) => {
                response.stream = Some(wire_name(&stream));
                response.expected = Some(match expected {
                    Expected::Revision(revision) => Echo::Revision(revision),
                    Expected::NoStream => Echo::NoStream(Empty {}),
                    Expected::Exists => Echo::Exists(Empty {}),
                    Expected::Any | Expected::Count(_) => Echo::Any(Empty {}),
                });
                let mut builder = self.empty.clone();
                builder.require(stream.clone(), expected);
                (stream, Ok(builder))
            }
            Err(error) => (String::new(), Err(error.into())),
        };
        let deadline = request.target.as_ref().and_then(|target| target.deadline);
        let deadline_ms = deadline.filter(|it| it.seconds > 0).map(|it| {
            it.seconds.saturating_mul(1_000).saturating_add(i64::from(it.nanos) / 1_000_000)
        });
        Pending { response, stream, builder, shares: Vec::new(), deadline_ms }
    }
}

fn extend(mut to: Builder, stream: &str, events: Vec<ProposedEvent>) -> Result<Builder, Failure> {
    for event in events {
        to.push(target::new_event(stream, event)?)?;
    }
    Ok(to)
}

/// Performs the appends of a round, and releases their memory.
async fn perform(
    session: &Session,
    store: &str,
    finished: Vec<Pending>,
    turn: Turn,
) -> Vec<Result<BatchResponse, Status>> {
    let (mut responses, mut appends, mut waiting) = (Vec::new(), Vec::new(), Vec::new());
    let now_ms = session.wall_ms();
    for Pending { response, stream, builder, shares, deadline_ms } in finished {
        match builder {
            _ if deadline_ms.is_some_and(|deadline_ms| deadline_ms < now_ms) => {
                responses.push(Ok(timed_out(response)));
            }
            Ok(builder) => {
                appends.push(builder.finish());
                waiting.push((response, stream, shares));
            }
            Err(failure) => responses.push(respond(response, Err(failure))),
        }
    }
    let results = append::all(session, store, appends, turn).await;
    for ((response, stream, _shares), result) in waiting.into_iter().zip(results) {
        let result = match result {
            Ok(it) => target::succeeded(session, store, &stream, &it).await.map_err(Failure::from),
            Err(failure) => Err(failure),
        };
        responses.push(respond(response, result));
    }
    responses
}

fn timed_out(response: BatchResponse) -> BatchResponse {
    let message = "the deadline passed before the append began: raise it, or correct the clock";
    let error = BatchError {
        code: Code::DeadlineExceeded.into(),
        message: message.to_owned(),
        detail: Some(detail("event_store.client.Timeout", &Empty {})),
    };
    BatchResponse { result: Some(batch_response::Result::Error(error)), ..response }
}

fn respond(
    response: BatchResponse,
    result: Result<Success, Failure>,
) -> Result<BatchResponse, Status> {
    let result = match result {
        Ok(success) => batch_response::Result::Success(success),
        Err(failure) => batch_response::Result::Error(error(failure)?),
    };
    Ok(BatchResponse { result: Some(result), ..response })
}

/// Converts the failure of one append. Fails if it should end the call instead, because clients
/// reconnect or retry only after such a status.
fn error(failure: Failure) -> Result<BatchError, Status> {
    let (status, detail) = match failure {
        Failure::Conflict(failed) => {
            let first = failed.iter().find(|it| it.is_deleted()).or(failed.first());
            conflict(first.ok_or_else(|| Status::internal("a conflict names no stream"))?)
        }
        Failure::TooLarge { message, bytes_max, .. } => {
            let limit = SizeExceeded { bytes_max: u32::try_from(bytes_max).unwrap_or(u32::MAX) };
            let detail = detail("event_store.client.MaximumAppendSizeExceeded", &limit);
            (Status::invalid_argument(message), detail)
        }
        Failure::Other(status) if status.code() == Code::PermissionDenied => {
            (status, detail("event_store.client.AccessDenied", &Empty {}))
        }
        Failure::Other(status) => {
            if !append::is_refusal(&status) {
                return Err(status);
            }
            let request = BadRequest { message: status.message().to_owned() };
            (status, detail("event_store.client.BadRequest", &request))
        }
    };
    let (code, message) = (status.code().into(), status.message().to_owned());
    Ok(BatchError { code, message, detail: Some(detail) })
}

fn conflict(mismatch: &Mismatch) -> (Status, prost_types::Any) {
    use batch_conflict::{Actual, Expected as Wanted};
    if mismatch.is_deleted() {
        let reference = StreamReference { stream: Some(wire_name(&mismatch.stream)) };
        let detail = detail("event_store.client.StreamDeleted", &reference);
        return (stream_deleted(&mismatch.stream), detail);
    }
    let actual =
        mismatch.last_revision().map_or(Actual::ActualNoStream(Empty {}), Actual::ActualRevision);
    let expected = match mismatch.expected {
        Expected::Revision(revision) => Wanted::Revision(revision),
        Expected::NoStream => Wanted::NoStream(Empty {}),
        Expected::Exists => Wanted::Exists(Empty {}),
        Expected::Any | Expected::Count(_) => Wanted::Any(Empty {}),
    };
    let conflict = BatchConflict { actual: Some(actual), expected: Some(expected) };
    let status = Status::already_exists("the stream does not have the expected revision");
    (status, detail("event_store.client.WrongExpectedVersion", &conflict))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kontiki_broker::testing::{self, Device, Disk, TestNode};
    use tokio::time::sleep;

    use super::*;
    use crate::event::timestamp;
    use crate::id::UuidForm;
    use crate::wire::streams::{Target, target::Expected as Wanted};

    fn request(id: u128, stream: Option<&str>, is_final: bool) -> BatchRequest {
        let id = Some(UuidForm::Text.encode(Uuid::from_u128(id)));
        let property = |key: &str| wire::Property { key: key.to_owned(), value: "x".to_owned() };
        let system_metadata = vec![property("type"), property("content-type")];
        let event = ProposedEvent { id: id.clone(), system_metadata, ..ProposedEvent::default() };
        let expected = Some(Wanted::Any(Empty {}));
        let target = stream.map(|stream| Target {
            stream: Some(wire_name(stream)),
            expected,
            deadline: None,
        });
        BatchRequest { correlation_id: id, target, events: vec![event], is_final }
    }

    #[test]
    fn interleaved_requests_are_joined_by_their_correlation_id() {
        let mut unfinished = Unfinished::new(Builder::new(1 << 20));
        let mut add = |request| unfinished.add(request, None).expect("the call continues");
        assert!(add(request(1, Some("a"), false)).is_none());
        assert!(add(request(2, Some("$ce-b"), false)).is_none());
        let first = add(request(1, None, true)).expect("complete").builder.expect("valid").finish();
        let streams: Vec<_> = first.events.iter().map(|event| &event.stream).collect();
        assert_eq!(streams, ["a", "a"]);
        let second = add(request(2, None, true)).expect("complete").builder.expect_err("refused");
        let second = error(second).expect("the call continues");
        assert!(second.message.contains("writes to $ce-"), "{second:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn an_append_does_not_start_after_its_deadline() {
        let node = Box::pin(TestNode::start(testing::start(&Disk::new(), 1_700_000_000_000))).await;
        let (session, mut unfinished) = (node.session(), Unfinished::new(Builder::new(1 << 20)));
        for (stream, margin_ms, stored) in [("late", -1_000, 0), ("timely", 60_000, 1)] {
            let mut request = request(1, Some(stream), true);
            request.target.as_mut().unwrap().deadline =
                Some(timestamp(session.wall_ms() + margin_ms));
            let finished = unfinished.add(request, None).unwrap().into_iter().collect();
            let response = Box::pin(perform(&session, "_events", finished, Turn::default()))
                .await
                .remove(0)
                .unwrap();
            let has_failed = matches!(response.result, Some(batch_response::Result::Error(_)));
            assert_eq!(has_failed, stored == 0);
            assert_eq!(session.describe_stream("_events", stream).await.unwrap().count, stored);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rounds_start_before_the_previous_commit_and_keep_their_order() {
        let disk = Disk::new();
        let node = Box::pin(TestNode::start(testing::start(&disk, 1_700_000_000_000))).await;
        let (session, broker, store) = (node.session(), node.broker.clone(), "s".to_owned());
        session.create_event_store(&store).await.unwrap();
        let gateway = Gateway { broker, store, limits: kontiki_grpc::Options::default() };
        disk.faults().set_sync_delay(Device::Rows, Duration::from_millis(200));
        let (sender, mut responses) = mpsc::channel(10);
        let requests = futures_util::stream::iter(0..10_u64).then(async |number| {
            sleep(Duration::from_millis(10)).await;
            assert_eq!(sender.capacity(), 10, "request {number} waited for a response");
            let mut request = request(u128::from(number) + 1, Some("a"), true);
            if let Some(last) = number.checked_sub(1) {
                request.target.as_mut().unwrap().expected = Some(Wanted::Revision(last));
            }
            Ok(request)
        });
        let reservations = Reservations::from_extensions(&tonic::Extensions::new());
        Box::pin(serve(&session, &gateway, pin!(requests), reservations, &sender)).await.unwrap();
        for _ in 0..10 {
            let result = responses.try_recv().unwrap().unwrap().result;
            assert!(matches!(result, Some(batch_response::Result::Success(_))), "{result:?}");
        }
    }

    #[test]
    fn unfinished_appends_are_limited() {
        let mut unfinished = Unfinished::new(Builder::new(1 << 20));
        let accepted =
            (0..1_000).filter(|id| unfinished.add(request(*id, None, false), None).is_ok());
        assert_eq!(accepted.count(), UNFINISHED_MAX);
    }

    #[test]
    fn an_unavailable_store_ends_the_call() {
        assert!(error(Status::unavailable("no leader").into()).is_err());
    }
}
