//! Runs the handler of a call: applies the deadline, and converts its error to a gRPC status.
//!
//! Each gRPC service lists its methods in a `calls!` table. A handler has the name of its method.
//! It is a method of the client's [`Session`], or a function that receives the [`Service`].

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use kontiki_broker::{Error, Session};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Response, Status};

use crate::Service;
use crate::deadline::{Deadline, Timer};

/// The responses of a streaming method.
pub(crate) type Responses<T> = ReceiverStream<Result<T, Status>>;

/// The future of a call. It is compiled for each response type, so it does as little as possible.
pub(crate) struct ResponseFuture<'a, T> {
    service: &'a Service,
    handler: BoxFuture<'a, Result<T, Error>>,
    timer: Timer,
}

impl<T> Future for ResponseFuture<'_, T> {
    type Output = Result<Response<T>, Status>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { service, handler, timer } = self.get_mut();
        let error = match handler.as_mut().poll(context) {
            Poll::Ready(Ok(response)) => return Poll::Ready(Ok(Response::new(response))),
            Poll::Ready(Err(error)) => error,
            Poll::Pending => std::task::ready!(timer.poll_expired(context)),
        };
        Poll::Ready(Err(service.status(error)))
    }
}

/// The parts of a request other than its message.
pub(crate) struct Call {
    pub(crate) deadline: Deadline,
    pub(crate) metadata: MetadataMap,
    pub(crate) extensions: Extensions,
}

/// Runs a handler until the deadline. After that, the call fails with an unknown outcome.
pub(crate) fn timed<'a, R, T, F>(
    service: &'a Service,
    method: &'static str,
    request: Request<R>,
    handler: impl FnOnce(&'a Service, R) -> F,
) -> ResponseFuture<'a, T>
where
    F: Future<Output = Result<T, Error>> + Send + 'a,
{
    let timer = Deadline::from_metadata(request.metadata()).timer(method);
    ResponseFuture { service, handler: Box::pin(handler(service, request.into_inner())), timer }
}

/// Like [`timed`], for a `Session` method that takes and returns the call's messages.
pub(crate) fn direct<'a, R, T, F>(
    service: &'a Service,
    method: &'static str,
    request: Request<R>,
    handler: impl FnOnce(&'a Session, R) -> F,
) -> ResponseFuture<'a, T>
where
    F: Future<Output = Result<T, Error>> + Send + 'a,
{
    timed(service, method, request, move |_, message| handler(&service.session, message))
}

/// Runs a handler to its end. This is for handlers that need the call's metadata, or that apply the
/// deadline themselves, for example to return partial results.
pub(crate) fn manual<'a, R, T, F>(
    service: &'a Service,
    _method: &'static str,
    request: Request<R>,
    handler: impl FnOnce(&'a Service, R, Call) -> F,
) -> ResponseFuture<'a, T>
where
    F: Future<Output = Result<T, Error>> + Send + 'a,
{
    let (metadata, extensions, message) = request.into_parts();
    let call = Call { deadline: Deadline::from_metadata(&metadata), metadata, extensions };
    let handler = Box::pin(handler(service, message, call));
    ResponseFuture { service, handler, timer: Timer::default() }
}

/// Implements a generated service trait. A unary method names its wrapper ([`direct`], [`timed`]
/// or [`manual`]), its handler and its `kontiki.v1` messages. Streams are always `manual`.
macro_rules! calls {
    (
        impl $service:ident {
            $($wrapper:ident $module:ident::$method:ident($request:ident) -> $response:ident;)*
        }
        $(streams {
            $(type $name:ident = $output:ty; $source:ident::$stream:ident($input:ty);)*
        })?
    ) => {
        impl $service for $crate::Service {
            $($crate::call::calls! {
                @method $wrapper $module $method,
                kontiki_proto::v1::$request, kontiki_proto::v1::$response
            })*
            $($(
                type $name = $output;
                $crate::call::calls! { @method manual $source $stream, $input, $output }
            )*)?
        }
    };
    (@method $wrapper:ident $module:ident $method:ident, $request:ty, $response:ty) => {
        fn $method(
            &self,
            request: tonic::Request<$request>,
        ) -> impl Future<Output = Result<tonic::Response<$response>, tonic::Status>> + Send {
            $crate::call::$wrapper(self, stringify!($method), request, $module::$method)
        }
    };
}
pub(crate) use calls;

#[cfg(test)]
mod tests;
