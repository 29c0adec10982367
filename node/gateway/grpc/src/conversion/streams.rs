//! Starts a bidirectional stream whose first request can ask for a conversion.

use futures_util::stream::{self, BoxStream, Chain, Iter, Stream, StreamExt as _};
use kontiki_broker::Error;
use kontiki_proto::v1;
use tokio::sync::{mpsc, oneshot};
use tonic::{Status, Streaming};

use super::Conversion;
use super::pages::Page;
use crate::Service;
use crate::call::Responses;

/// The responses of a stream that starts with its first request.
pub(crate) type DeferredResponses<P> = BoxStream<'static, Result<P, Status>>;

/// The requests of a stream, including the first.
pub(crate) type Requests<R> = Chain<Iter<std::iter::Once<Result<R, Status>>>, Streaming<R>>;

pub(crate) fn prepend<R>(first: Result<R, Status>, rest: Streaming<R>) -> Requests<R> {
    stream::iter(std::iter::once(first)).chain(rest)
}

impl Conversion {
    /// Calls `serve` with the first request and the remaining ones, and converts its responses. If
    /// `field` finds a conversion in that request, it replaces this one.
    ///
    /// Returns immediately, because a client may wait for the response headers before it sends.
    pub(crate) fn on_first_request<R, S, P, F>(
        self,
        service: &Service,
        mut requests: S,
        field: fn(&R) -> Option<v1::Conversion>,
        serve: F,
    ) -> DeferredResponses<P>
    where
        R: Send + 'static,
        S: Stream<Item = Result<R, Status>> + Unpin + Send + 'static,
        P: Page,
        F: FnOnce(Service, Result<R, Status>, S, &mut Self) -> Result<Responses<P>, Error>,
        F: Send + 'static,
    {
        let (mut sender, receiver) = oneshot::channel::<Responses<P>>();
        let (service, served) = (service.clone(), service.clone());
        let start = async move {
            let Some(first) = requests.next().await else { return Ok(None) };
            let requested = first.as_ref().ok().and_then(field);
            let mut conversion = match requested {
                Some(requested) => served.start_conversion(super::parse_field(&requested)?).await?,
                None => self,
            };
            let responses = serve(served, first, requests, &mut conversion)?;
            Ok::<_, Error>(Some(conversion.stream(responses)))
        };
        tokio::spawn(async move {
            let started = tokio::select! {
                biased;
                error = service.session.ended() => Err(error),
                started = start => started,
                () = sender.closed() => return,
            };
            let responses = started.unwrap_or_else(|error| Some(failed(service.status(error))));
            if let Some(responses) = responses {
                // The client may have disconnected.
                let _ = sender.send(responses);
            }
        });
        stream::once(receiver).flat_map(stream::iter).flatten().boxed()
    }
}

fn failed<P>(status: Status) -> Responses<P> {
    let (sender, receiver) = mpsc::channel(1);
    sender.try_send(Err(status)).expect("a new channel is open and empty");
    receiver.into()
}
