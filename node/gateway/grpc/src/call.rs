//! Runs the handler of a call: applies the deadline, and converts its error to a gRPC status.
//!
//! Each gRPC service lists its methods in a `calls!` table. A handler is a function with the name
//! of its method. It receives the [`Service`], which holds the authenticated client's session.

use std::pin::pin;

use futures_util::future::BoxFuture;
use kontiki_broker::Error;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Response, Status};

use crate::Service;
use crate::deadline::Deadline;

/// The responses of a streaming method.
pub(crate) type Responses<T> = ReceiverStream<Result<T, Status>>;

/// The future of a call. It is boxed, so that tonic's generic code does not contain the handler.
pub(crate) type ResponseFuture<'a, T> = BoxFuture<'a, Result<Response<T>, Status>>;

/// The parts of a request other than its message.
pub(crate) struct Call {
    pub(crate) deadline: Deadline,
    pub(crate) metadata: MetadataMap,
    pub(crate) extensions: Extensions,
}

/// Runs a handler until the deadline. After that, the call fails with an unknown outcome.
pub(crate) fn timed<'a, R: Send + 'a, T: Send + 'a, F>(
    service: &'a Service,
    method: &'static str,
    request: Request<R>,
    handler: impl FnOnce(&'a Service, R) -> F + Send + 'a,
) -> ResponseFuture<'a, T>
where
    F: Future<Output = Result<T, Error>> + Send + 'a,
{
    Box::pin(async move {
        let deadline = Deadline::from_metadata(request.metadata());
        // Pinned here, so that `within` holds a pointer instead of copies of a large future.
        let outcome = pin!(handler(service, request.into_inner()));
        let outcome = deadline.within(method, outcome).await;
        respond(service, outcome)
    })
}

/// Runs a handler to its end. This is for handlers that need the call's metadata, or that apply the
/// deadline themselves, for example to return partial results.
pub(crate) fn manual<'a, R: Send + 'a, T: Send + 'a, F>(
    service: &'a Service,
    _method: &'static str,
    request: Request<R>,
    handler: impl FnOnce(&'a Service, R, Call) -> F + Send + 'a,
) -> ResponseFuture<'a, T>
where
    F: Future<Output = Result<T, Error>> + Send + 'a,
{
    Box::pin(async move {
        let (metadata, extensions, message) = request.into_parts();
        let call = Call { deadline: Deadline::from_metadata(&metadata), metadata, extensions };
        let outcome = handler(service, message, call).await;
        respond(service, outcome)
    })
}

fn respond<T>(service: &Service, outcome: Result<T, Error>) -> Result<Response<T>, Status> {
    match outcome {
        Ok(response) => Ok(Response::new(response)),
        Err(error) => Err(service.status(error)),
    }
}

/// Implements a generated service trait. A unary method names its wrapper ([`timed`] or
/// [`manual`]), its handler and its `kontiki.v1` messages. Streaming methods are always `manual`.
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
                kontiki_proto::latest::$request, kontiki_proto::latest::$response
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
