//! `grpc.health.v1`: reports whether this node can serve clients. Each check evaluates the current
//! state.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use futures_util::future::BoxFuture;
use tonic::codec::CompressionEncoding;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

/// Maximum size of a request after its decompression. Health checks need no authentication.
const REQUEST_BYTES_MAX: usize = 16 << 10;

/// Resolves when the node is about to stop.
pub(super) type StopFuture = BoxFuture<'static, ()>;
type ReadyCheck = Arc<dyn Fn() -> bool + Send + Sync>;
type OnStop = Arc<dyn Fn() -> StopFuture + Send + Sync>;

/// Creates the health service for the services `names`. `poll_interval` is the interval at which
/// `Watch` calls poll the status.
pub(super) fn service(
    names: Vec<&'static str>,
    ready: ReadyCheck,
    stopped: OnStop,
    poll_interval: Duration,
) -> HealthServer<Readiness> {
    HealthServer::new(Readiness { names, ready, stopped, poll_interval })
        .accept_compressed(CompressionEncoding::Gzip)
        .max_decoding_message_size(REQUEST_BYTES_MAX)
}

/// The health service, which reports the node's readiness.
pub(super) struct Readiness {
    names: Vec<&'static str>,
    ready: ReadyCheck,
    stopped: OnStop,
    poll_interval: Duration,
}

impl Readiness {
    /// Whether a service can be checked. The empty name stands for the whole node.
    fn is_known(&self, service: &str) -> bool {
        service.is_empty() || self.names.contains(&service)
    }
}

fn status(ready: &ReadyCheck) -> ServingStatus {
    if ready() { ServingStatus::Serving } else { ServingStatus::NotServing }
}

/// The state of one `Watch` call.
struct Watch {
    ready: ReadyCheck,
    is_known: bool,
    last_status: Option<ServingStatus>,
    stopped: Option<StopFuture>,
    poll_interval: Duration,
}

impl Watch {
    /// Returns the next status change, or `None` once the node has stopped.
    async fn next(mut self) -> Option<(Result<HealthCheckResponse, Status>, Self)> {
        loop {
            let now =
                if self.is_known { status(&self.ready) } else { ServingStatus::ServiceUnknown };
            if self.last_status != Some(now) {
                self.last_status = Some(now);
                return Some((Ok(HealthCheckResponse { status: now.into() }), self));
            }
            let stopped = self.stopped.as_mut()?;
            tokio::select! {
                () = tokio::time::sleep(self.poll_interval) => {}
                // The node is stopping: run the loop once more, to send its final health status.
                () = stopped => self.stopped = None,
            }
        }
    }
}

#[tonic::async_trait]
impl Health for Readiness {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        if !self.is_known(&request.get_ref().service) {
            let names = self.names.join(", ");
            let message = format!("unknown service: expected one of {names}, or an empty name");
            return Err(Status::not_found(message));
        }
        Ok(Response::new(HealthCheckResponse { status: status(&self.ready).into() }))
    }

    type WatchStream =
        Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send + 'static>>;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let watch = Watch {
            ready: Arc::clone(&self.ready),
            is_known: self.is_known(&request.get_ref().service),
            last_status: None,
            stopped: Some((self.stopped)()),
            poll_interval: self.poll_interval,
        };
        Ok(Response::new(Box::pin(futures_util::stream::unfold(watch, Watch::next))))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use futures_util::StreamExt;
    use tokio::sync::Notify;
    use tonic::Code;

    use super::*;

    struct Fixture {
        ready: Arc<AtomicBool>,
        stop: Arc<Notify>,
        health: Readiness,
    }

    fn fixture() -> Fixture {
        let ready = Arc::new(AtomicBool::new(false));
        let stop = Arc::new(Notify::new());
        let (is_ready, on_stop) = (Arc::clone(&ready), Arc::clone(&stop));
        let health = Readiness {
            names: vec!["kontiki.v1.Log", "kontiki.v1.Topics", "kontiki.v1.Cluster"],
            ready: Arc::new(move || is_ready.load(Ordering::SeqCst)),
            stopped: Arc::new(move || Box::pin(Arc::clone(&on_stop).notified_owned())),
            poll_interval: Duration::from_secs(1),
        };
        Fixture { ready, stop, health }
    }

    fn request(service: &str) -> Request<HealthCheckRequest> {
        Request::new(HealthCheckRequest { service: service.to_owned() })
    }

    #[tokio::test]
    async fn a_check_reports_the_current_status() {
        let Fixture { ready, health, .. } = fixture();
        for name in ["", "kontiki.v1.Log", "kontiki.v1.Topics", "kontiki.v1.Cluster"] {
            for (is, status) in [(false, ServingStatus::NotServing), (true, ServingStatus::Serving)]
            {
                ready.store(is, Ordering::SeqCst);
                let response = health.check(request(name)).await.expect("a known service");
                assert_eq!(response.into_inner().status(), status, "{name}");
            }
        }
        let unknown = health.check(request("kontiki.v1.Logs")).await.expect_err("unknown");
        assert_eq!(unknown.code(), Code::NotFound);
    }

    #[tokio::test(start_paused = true)]
    async fn a_watch_reports_changes_and_ends_when_the_node_stops() {
        let Fixture { ready, stop, health } = fixture();
        let mut watch = health.watch(request("")).await.expect("the watch starts").into_inner();
        let first = watch.next().await.expect("a first status").expect("a status");
        assert_eq!(first.status(), ServingStatus::NotServing);
        ready.store(true, Ordering::SeqCst);
        let second = watch.next().await.expect("a change").expect("a status");
        assert_eq!(second.status(), ServingStatus::Serving);
        ready.store(false, Ordering::SeqCst);
        stop.notify_one();
        let third = watch.next().await.expect("a change").expect("a status");
        assert_eq!(third.status(), ServingStatus::NotServing);
        stop.notify_one();
        assert!(watch.next().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn an_unknown_service_can_be_watched() {
        let Fixture { health, .. } = fixture();
        let mut watch = health.watch(request("x")).await.expect("the watch starts").into_inner();
        let first = watch.next().await.expect("a first status").expect("a status");
        assert_eq!(first.status(), ServingStatus::ServiceUnknown);
    }
}
