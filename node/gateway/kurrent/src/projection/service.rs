//! The `Projections` service. Applications enable the system projections when they start.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::Either;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::{Request, Response, Status, codegen};

use crate::error::{missing, unsupported};
use crate::gateway::Gateway;
use crate::wire::Empty;
use crate::wire::projections::EnableRequest;
use crate::wire::projections::projections_server::Projections;

pub(crate) struct Service;

impl Service {
    pub(crate) fn new(_: Arc<Gateway>) -> Self {
        Self
    }
}

impl Projections for Service {
    /// Changes nothing, because the streams of these two projections are always served.
    async fn enable(&self, request: Request<EnableRequest>) -> Result<Response<Empty>, Status> {
        let options = request.into_inner().options.ok_or_else(|| missing("options"))?;
        match options.name.as_str() {
            "$by_category" | "$by_event_type" => Ok(Response::new(Empty {})),
            _ => Err(refusal()),
        }
    }
}

fn refusal() -> Status {
    let feature = "projections, except for enabling $by_category and $by_event_type";
    unsupported(feature, "subscribe to $all with a filter, or run a projector in your application")
}

/// Refuses the other methods with an explanation, which the generated service would omit.
#[derive(Clone)]
pub(crate) struct EnableOnly<S>(pub(crate) S);

impl<S: NamedService> NamedService for EnableOnly<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> codegen::Service<http::Request<Body>> for EnableOnly<S>
where
    S: codegen::Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, Ready<Result<Self::Response, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path().ends_with("/Enable") {
            Either::Left(self.0.call(request))
        } else {
            Either::Right(ready(Ok(refusal().into_http())))
        }
    }
}
