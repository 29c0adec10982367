//! `Read` and `Subscribe`. A subscription is served by one task, which reads only while its
//! response channel has room, so a client that stops reading uses bounded memory.

use std::time::Duration;

use kontiki_broker::events::request::{
    LIMIT_DEFAULT, Poll, Polled, Read, Source, StreamRow, StreamStatus,
};
use kontiki_broker::events::tombstoned_error;
use kontiki_broker::{Error, Kind};
use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::wire::{description_to_wire, events_to_wire, selection_from_wire};
use crate::call::{Call, Responses};
use crate::{Service, size};

/// Maximum number of responses buffered for a subscriber.
const RESPONSES_MAX: usize = 1;
/// The interval of an idle subscription's responses. It leaves a margin to the 10 seconds that the
/// API promises.
const HEARTBEAT: Duration = Duration::from_secs(8);
/// Minimum pause of a subscription after the node has refused a read because of its load.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// Bytes reserved in a response for its other fields, such as the description of a stream.
const DESCRIPTION_BYTES: usize = 96;

type SubscribeResult = Result<v1::SubscribeEventsResponse, Status>;

pub(super) async fn subscribe(
    service: &Service,
    request: v1::SubscribeEventsRequest,
    call: Call,
) -> Result<Responses<v1::SubscribeEventsResponse>, Error> {
    let conversion = service.conversion(request.conversion.as_ref(), &call.metadata).await?;
    let is_complete = request.selection.as_ref().is_some_and(|selection| selection.complete);
    let (store, source, filter) = selection_from_wire(request.selection);
    service.session.open_event_subscription(&store)?;
    let conversion = conversion.of(&store).of_stream(stream_of(&source).is_some());
    let complete_from = if is_complete { Some(0) } else { request.live_from };
    let poll = Poll { source, filter, start: request.start, complete_from, ..Poll::default() };
    let (responses, receiver) = mpsc::channel(RESPONSES_MAX);
    let service = service.clone();
    tokio::spawn(async move {
        let result = tokio::select! {
            biased;
            () = responses.closed() => Ok(()),
            error = service.session.ended() => Err(error),
            result = service.send_events(&store, poll, is_complete, &responses) => result,
        };
        if let Err(error) = result {
            // The client may have disconnected.
            let _ = responses.send(Err(service.status(error))).await;
        }
    });
    Ok(conversion.stream(ReceiverStream::new(receiver)))
}

impl Service {
    pub(super) async fn handle_read_events(
        &self,
        request: v1::ReadEventsRequest,
    ) -> Result<v1::ReadEventsResponse, Error> {
        let v1::ReadEventsRequest {
            selection,
            backward,
            start,
            end,
            since_ms,
            as_of_ms,
            limit,
            ..
        } = request;
        let complete_from = selection.as_ref().is_some_and(|it| it.complete).then_some(0);
        let (store, source, filter) = selection_from_wire(selection);
        let stream = stream_of(&source).map(str::to_owned);
        let read = Read {
            source,
            filter,
            is_backward: backward,
            start,
            end,
            since_ms,
            as_of_ms,
            limit,
            complete_from,
        };
        let page = self.session.read_events(&store, read).await?;
        check_not_tombstoned(stream.as_deref(), page.stream)?;
        let limit = if limit == 0 { LIMIT_DEFAULT } else { limit as usize };
        let mut events = events_to_wire(page.events, page.removed, complete_from.is_some());
        let rest = self.fit_events(&mut events, limit, stream.is_some());
        let mut response = v1::ReadEventsResponse::default();
        (response.events, response.next, response.head) = (events, rest.or(page.next), page.head);
        (response.stream, response.removals) =
            (page.stream.map(description_to_wire), page.removals);
        Ok(response)
    }

    /// Sends one response for each poll, until the client disconnects or a poll fails.
    async fn send_events(
        &self,
        store: &str,
        mut poll: Poll,
        is_complete: bool,
        responses: &mpsc::Sender<SubscribeResult>,
    ) -> Result<(), Error> {
        while let Ok(permit) = responses.reserve().await {
            let polled = self.poll_or_pause(store, &poll).await?;
            let stream = stream_of(&poll.source);
            if let Some(stream) = stream.filter(|_| polled.has_ended()) {
                return Err(tombstoned_error(stream));
            }
            let mut events = events_to_wire(polled.events, polled.removed, is_complete);
            let rest = self.fit_events(&mut events, usize::MAX, stream.is_some());
            let mut response = v1::SubscribeEventsResponse::default();
            if !is_complete {
                response.missed = events.iter().any(|event| event.removal != 0);
                events.retain(|event| event.removal == 0);
            }
            (response.events, response.next) = (events, rest.unwrap_or(polled.next));
            response.caught_up = polled.is_caught_up && rest.is_none();
            (response.live_from, poll.complete_from) = (polled.complete_from, polled.complete_from);
            (poll.start, poll.wait) = (Some(response.next), HEARTBEAT);
            permit.send(Ok(response));
        }
        Ok(())
    }

    /// Polls once. If a node is at a limit for reads, it pauses and returns no events, so that the
    /// subscription is slowed down instead of ended.
    async fn poll_or_pause(&self, store: &str, poll: &Poll) -> Result<Polled, Error> {
        match (self.session.poll_events(store, poll.clone()).await, poll.start) {
            (Err(error), Some(next)) if error.kind == Kind::Throttled => {
                let pause = error.retry_after().unwrap_or_default();
                tokio::time::sleep(pause.clamp(PAUSE_MIN, HEARTBEAT)).await;
                Ok(Polled { next, complete_from: poll.complete_from, ..Polled::default() })
            }
            (result, _) => result,
        }
    }

    /// Keeps the events that fit into one response, and returns the cursor of the first other one.
    fn fit_events(
        &self,
        events: &mut Vec<v1::Event>,
        limit: usize,
        is_stream: bool,
    ) -> Option<u64> {
        let bytes_max = self.options.answer_bytes_max.saturating_sub(DESCRIPTION_BYTES);
        let count = size::page_length(events.as_slice(), bytes_max).min(limit);
        let rest = events.get(count).map(|it| if is_stream { it.revision } else { it.position });
        events.truncate(count);
        rest
    }
}

fn stream_of(source: &Source) -> Option<&str> {
    match source {
        Source::Stream(stream) => Some(stream.as_str()),
        Source::All | Source::Tags(_) => None,
    }
}

fn check_not_tombstoned(stream: Option<&str>, row: Option<StreamRow>) -> Result<(), Error> {
    let is_tombstoned = row.is_some_and(|row| row.status == StreamStatus::Tombstoned);
    stream.filter(|_| is_tombstoned).map_or(Ok(()), |stream| Err(tombstoned_error(stream)))
}
