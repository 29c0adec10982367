//! The streaming `Subscribe` call, served by one task per stream. Records are read only while the
//! response channel has room, so a client that stops reading uses bounded memory.

use std::sync::Arc;

use futures_util::{Stream, StreamExt as _};
use kontiki_broker::Error;
use kontiki_broker::subscriptions::{
    POSITIONS_MAX, PartitionPosition, SubscribeParams, SubscriptionOutput, SubscriptionStream,
};
use kontiki_gateway::wakeups::absorb_self_wakes;
use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::convert;
use crate::conversion::Requests;
use crate::{Service, fields, filters, size};

/// Maximum number of responses buffered for the client.
const RESPONSES_MAX: usize = 1;

type ResponseSender = mpsc::Sender<Result<v1::SubscribeResponse, Status>>;

/// An open subscription.
trait SubscriptionSource: Send {
    fn credit(&mut self, messages: u32) -> Result<(), Error>;
    fn acknowledge(&mut self, position: &PartitionPosition);
    fn next(&mut self) -> impl Future<Output = Result<Option<SubscriptionOutput>, Error>> + Send;
    fn absorb(&mut self) -> impl Future<Output = Error> + Send;
}

impl SubscriptionSource for SubscriptionStream {
    fn credit(&mut self, messages: u32) -> Result<(), Error> {
        Self::credit(self, messages)
    }

    fn acknowledge(&mut self, position: &PartitionPosition) {
        Self::acknowledge(self, position);
    }

    fn next(&mut self) -> impl Future<Output = Result<Option<SubscriptionOutput>, Error>> + Send {
        Self::next(self)
    }

    fn absorb(&mut self) -> impl Future<Output = Error> + Send {
        Self::drain_in_flight(self)
    }
}

pub(super) fn serve(
    service: Service,
    requests: Requests<v1::SubscribeRequest>,
) -> ReceiverStream<Result<v1::SubscribeResponse, Status>> {
    let (responses, receiver) = mpsc::channel(RESPONSES_MAX);
    tokio::spawn(absorb_self_wakes(async move {
        if let Err(error) = run(&service, requests, &responses).await {
            // The client may have disconnected.
            let _ = responses.send(Err(service.status(error))).await;
        }
    }));
    ReceiverStream::new(receiver)
}

async fn run(
    service: &Service,
    mut requests: Requests<v1::SubscribeRequest>,
    responses: &ResponseSender,
) -> Result<(), Error> {
    let first = tokio::select! {
        first = requests.next() => first,
        () = responses.closed() => return Ok(()),
        error = service.session.ended() => return Err(error),
    };
    let Some(Ok(mut first)) = first else { return Ok(()) };
    first.conversion = None;
    let subscription = first.subscribe.take();
    let subscription = subscription.ok_or_else(|| {
        Error::invalid("subscribe", "absent", "the subscription to open, in the first message")
    })?;
    let opening = service.session.subscribe(parse_subscription(subscription)?);
    let Some(mut subscribed) = unless_disconnected(responses, opening).await? else {
        return Ok(());
    };
    let bytes_max = service.options.answer_bytes_max;
    let result = tokio::select! {
        biased;
        error = service.session.ended() => Err(error),
        result = serve_subscription(&mut subscribed, first, requests, responses, bytes_max) => {
            result
        }
    };
    // Commit the pending acknowledgements first: the client takes the end of the stream to mean
    // that they are committed.
    let closed = subscribed.close().await;
    result.and(closed)
}

/// Waits for a subscription to open, or returns `None` if the client disconnects first. This keeps
/// a client that is gone from displacing the current consumer.
async fn unless_disconnected<T>(
    responses: &ResponseSender,
    opening: impl Future<Output = Result<T, Error>>,
) -> Result<Option<T>, Error> {
    tokio::select! {
        biased;
        () = responses.closed() => Ok(None),
        opened = opening => opened.map(Some),
    }
}

/// Serves the stream until the client half-closes or disconnects, the node stops, or the
/// subscription ends.
async fn serve_subscription(
    subscribed: &mut impl SubscriptionSource,
    first: v1::SubscribeRequest,
    requests: impl Stream<Item = Result<v1::SubscribeRequest, Status>> + Send,
    responses: &ResponseSender,
    bytes_max: usize,
) -> Result<(), Error> {
    tokio::pin!(requests);
    handle_request(subscribed, first)?;
    loop {
        let outgoing = async {
            let permit = tokio::select! {
                biased;
                permit = responses.reserve() => permit,
                error = subscribed.absorb() => return Err(error),
            };
            // The client has disconnected. Wait here until the `select!` below notices that and
            // ends the stream.
            let Ok(permit) = permit else { return std::future::pending().await };
            Ok::<_, Error>((permit, subscribed.next().await?))
        };
        tokio::select! {
            request = requests.next() => match request {
                Some(Ok(request)) => handle_request(subscribed, request)?,
                Some(Err(_)) | None => return Ok(()),
            },
            outgoing = outgoing => match outgoing? {
                (permit, Some(output)) => {
                    let mut outgoing = self::split_responses(output, bytes_max).into_iter();
                    if let Some(first) = outgoing.next() {
                        permit.send(Ok(first));
                    }
                    for more in outgoing {
                        if responses.send(Ok(more)).await.is_err() {
                            return Ok(());
                        }
                    }
                }
                (_, None) => return Err(Error::stopping()),
            },
            () = responses.closed() => return Ok(()),
        }
    }
}

fn parse_subscription(
    subscription: v1::subscribe_request::Subscription,
) -> Result<SubscribeParams, Error> {
    check_position_count(subscription.positions.len())?;
    if subscription.subscription.is_empty() {
        fields::non_empty("pattern", &subscription.pattern)?;
    }
    Ok(SubscribeParams {
        pattern: subscription.pattern,
        syntax: convert::syntax_from_wire(subscription.syntax)?,
        filter: filters::from_wire("filter", subscription.filter)?,
        start: convert::start_from_wire(subscription.from)?,
        name: subscription.subscription,
        takeover: subscription.takeover,
        reset: subscription.reset,
        positions: subscription.positions.into_iter().map(convert::position_from_wire).collect(),
    })
}

fn handle_request(
    subscribed: &mut impl SubscriptionSource,
    request: v1::SubscribeRequest,
) -> Result<(), Error> {
    if request.subscribe.is_some() {
        let expected = "no value after the first message (open a new stream to subscribe again)";
        return Err(Error::invalid("subscribe", "set", expected));
    }
    if request.conversion.is_some() {
        return Err(Error::invalid("conversion", "set", "no value after the first message"));
    }
    check_position_count(request.acknowledged.len())?;
    for position in request.acknowledged {
        subscribed.acknowledge(&convert::position_from_wire(position));
    }
    subscribed.credit(request.credit)
}

fn check_position_count(count: usize) -> Result<(), Error> {
    if count <= POSITIONS_MAX {
        return Ok(());
    }
    let expected = format!("at most {POSITIONS_MAX}");
    Err(Error::invalid("the number of positions", count, &expected))
}

/// Splits subscription output into responses of at most `bytes_max` bytes. A larger record gets a
/// response of its own.
fn split_responses(output: SubscriptionOutput, bytes_max: usize) -> Vec<v1::SubscribeResponse> {
    match output {
        SubscriptionOutput::Records { position, records } => {
            let PartitionPosition { topic, partition, offset } = position;
            let response = |(records, offset)| {
                let position = PartitionPosition { topic: Arc::clone(&topic), partition, offset };
                let positions = vec![convert::position_to_wire(position)];
                v1::SubscribeResponse { topic: topic.to_string(), partition, records, positions }
            };
            let capacity =
                bytes_max.saturating_sub(size::with_envelope(&response((Vec::new(), u64::MAX))));
            let records = records.into_iter().map(record_to_wire).collect();
            size::split_records(records, offset, capacity).into_iter().map(response).collect()
        }
        SubscriptionOutput::Positions(positions) => vec![v1::SubscribeResponse {
            positions: positions.into_iter().map(convert::position_to_wire).collect(),
            ..Default::default()
        }],
    }
}

fn record_to_wire((offset, record): (u64, kontiki_records::Record)) -> v1::Record {
    let headers = record
        .headers
        .iter()
        .map(|header| v1::Header { name: header.name_lossy().into_owned(), value: header.value });
    v1::Record {
        headers: headers.collect(),
        key: record.key,
        value: record.value,
        timestamp_ms: record.timestamp,
        offset,
    }
}

#[cfg(test)]
mod tests;
