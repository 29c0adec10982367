//! `Subscribe`: one task per stream. The subscription is polled only when the response channel has
//! capacity, so a client that does not read holds only the records already read ahead.

use std::sync::Arc;

use futures_util::{Stream, StreamExt as _};
use kontiki_broker::Error;
use kontiki_broker::subscriptions::{Output, POSITIONS_MAX, PositionAt, Subscribe, Subscribed};
use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::texts;
use crate::{Service, fields, filters, size};

/// Maximum number of responses buffered for the client.
const ANSWERS_MAX: usize = 1;

type Answers = mpsc::Sender<Result<v1::SubscribeResponse, Status>>;

/// An open subscription.
trait Source: Send {
    fn credit(&mut self, messages: u32) -> Result<(), Error>;
    fn acknowledge(&mut self, position: &PositionAt);
    fn next(&mut self) -> impl Future<Output = Result<Option<Output>, Error>> + Send;
    fn absorb(&mut self) -> impl Future<Output = Error> + Send;
}

impl Source for Subscribed {
    fn credit(&mut self, messages: u32) -> Result<(), Error> {
        Self::credit(self, messages)
    }

    fn acknowledge(&mut self, position: &PositionAt) {
        Self::acknowledge(self, position);
    }

    fn next(&mut self) -> impl Future<Output = Result<Option<Output>, Error>> + Send {
        Self::next(self)
    }

    fn absorb(&mut self) -> impl Future<Output = Error> + Send {
        Self::absorb(self)
    }
}

pub(super) fn serve(
    service: Service,
    requests: Streaming<v1::SubscribeRequest>,
) -> ReceiverStream<Result<v1::SubscribeResponse, Status>> {
    let (answers, receiver) = mpsc::channel(ANSWERS_MAX);
    tokio::spawn(async move {
        if let Err(error) = run(&service, requests, &answers).await {
            // The client may have disconnected.
            let _ = answers.send(Err(service.status(error))).await;
        }
    });
    ReceiverStream::new(receiver)
}

async fn run(
    service: &Service,
    mut requests: Streaming<v1::SubscribeRequest>,
    answers: &Answers,
) -> Result<(), Error> {
    let first = tokio::select! {
        first = requests.message() => first,
        () = answers.closed() => return Ok(()),
        error = service.session.ended() => return Err(error),
    };
    let Ok(Some(mut first)) = first else { return Ok(()) };
    let wanted = first.subscribe.take();
    let wanted = wanted.ok_or_else(|| {
        Error::invalid("subscribe", "absent", "the subscription to open, in the first message")
    })?;
    let opening = service.session.subscribe(asked(wanted)?);
    let Some(mut subscribed) = unless_gone(answers, opening).await? else { return Ok(()) };
    let bytes_max = service.options.answer_bytes_max;
    let done = tokio::select! {
        biased;
        error = service.session.rights_ended() => Err(error),
        done = follow(&mut subscribed, first, requests, answers, bytes_max) => done,
    };
    // A client that half-closed the stream waits until its acknowledgements are committed.
    let closed = subscribed.close().await;
    done.and(closed)
}

/// Awaits `opening`, or cancels it and returns `None` if the client disconnects. Opening a
/// subscription late would take it over from its current consumer and restart it.
async fn unless_gone<T>(
    answers: &Answers,
    opening: impl Future<Output = Result<T, Error>>,
) -> Result<Option<T>, Error> {
    tokio::select! {
        biased;
        () = answers.closed() => Ok(None),
        opened = opening => opened.map(Some),
    }
}

/// Serves the stream until the client half-closes or disconnects, the node stops, or the
/// subscription ends.
async fn follow(
    subscribed: &mut impl Source,
    first: v1::SubscribeRequest,
    requests: impl Stream<Item = Result<v1::SubscribeRequest, Status>> + Send,
    answers: &Answers,
    bytes_max: usize,
) -> Result<(), Error> {
    tokio::pin!(requests);
    take(subscribed, first)?;
    loop {
        let said = async {
            let permit = tokio::select! {
                biased;
                permit = answers.reserve() => permit,
                error = subscribed.absorb() => return Err(error),
            };
            // The client has disconnected; the `closed` branch handles that.
            let Ok(permit) = permit else { return std::future::pending().await };
            Ok::<_, Error>((permit, subscribed.next().await?))
        };
        tokio::select! {
            request = requests.next() => match request {
                Some(Ok(request)) => take(subscribed, request)?,
                Some(Err(_)) | None => return Ok(()),
            },
            said = said => match said? {
                (permit, Some(output)) => {
                    let mut said = self::answers(output, bytes_max).into_iter();
                    if let Some(first) = said.next() {
                        permit.send(Ok(first));
                    }
                    for more in said {
                        if answers.send(Ok(more)).await.is_err() {
                            return Ok(());
                        }
                    }
                }
                (_, None) => return Err(Error::stopping()),
            },
            () = answers.closed() => return Ok(()),
        }
    }
}

fn asked(wanted: v1::subscribe_request::Subscription) -> Result<Subscribe, Error> {
    positions_bounded(wanted.positions.len())?;
    if wanted.subscription.is_empty() {
        fields::present("pattern", &wanted.pattern)?;
    }
    Ok(Subscribe {
        pattern: wanted.pattern,
        syntax: texts::syntax(wanted.syntax)?,
        filter: filters::text("filter", wanted.filter)?,
        start: texts::start(wanted.from)?,
        name: wanted.subscription,
        takeover: wanted.takeover,
        reset: wanted.reset,
        positions: wanted.positions.into_iter().map(texts::position).collect(),
    })
}

fn take(subscribed: &mut impl Source, request: v1::SubscribeRequest) -> Result<(), Error> {
    if request.subscribe.is_some() {
        let expected = "no value after the first message (open a new stream to subscribe again)";
        return Err(Error::invalid("subscribe", "set", expected));
    }
    positions_bounded(request.acknowledged.len())?;
    for position in request.acknowledged {
        subscribed.acknowledge(&texts::position(position));
    }
    subscribed.credit(request.credit)
}

fn positions_bounded(count: usize) -> Result<(), Error> {
    if count <= POSITIONS_MAX {
        return Ok(());
    }
    let expected = format!("at most {POSITIONS_MAX}");
    Err(Error::invalid("the number of positions", count, &expected))
}

/// Splits subscription output into responses of at most `bytes_max` bytes. A larger record gets a
/// response of its own.
fn answers(output: Output, bytes_max: usize) -> Vec<v1::SubscribeResponse> {
    match output {
        Output::Records { position, records } => {
            let PositionAt { topic, partition, offset } = position;
            let answer = |(records, offset)| {
                let position = PositionAt { topic: Arc::clone(&topic), partition, offset };
                let positions = vec![texts::shown_position(position)];
                v1::SubscribeResponse { topic: topic.to_string(), partition, records, positions }
            };
            let room = bytes_max.saturating_sub(size::whole(&answer((Vec::new(), u64::MAX))));
            let records = records.into_iter().map(record).collect();
            size::records(records, offset, room).into_iter().map(answer).collect()
        }
        Output::Positions(positions) => vec![v1::SubscribeResponse {
            positions: positions.into_iter().map(texts::shown_position).collect(),
            ..Default::default()
        }],
    }
}

fn record((offset, record): (u64, kontiki_records::Record)) -> v1::Record {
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
#[path = "stream_test.rs"]
mod tests;
