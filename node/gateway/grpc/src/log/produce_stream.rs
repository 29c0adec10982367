//! `ProduceStream`: pipelined produce requests, with responses in completion order.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kontiki_broker::Error;
use kontiki_broker::memory::Share;
use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::produce::{empty_results, parse_request, rejection_response, response, split_by_key};
use crate::call::{Call, Responses};
use crate::deadline::Deadline;
use crate::metering::Reservations;
use crate::{Service, error};
use kontiki_gateway::pipeline::{self, PipelineHandler, PipelineLimits, ResponseOrder};
use kontiki_gateway::wakeups::absorb_self_wakes;

/// Serves produce requests until the client half-closes the stream or the node stops.
pub(super) async fn produce_stream(
    service: &Service,
    requests: Streaming<v1::ProduceRequest>,
    call: Call,
) -> Result<Responses<v1::ProduceResponse>, Error> {
    let (sender, receiver) = mpsc::channel(pipeline::RESPONSES_MAX);
    let bounds = PipelineLimits {
        requests: service.options.stream_unanswered_max,
        parts: service.options.stream_unanswered_partitions_max,
        bytes: usize::MAX,
    };
    let reservations = Reservations::from_extensions(&call.extensions);
    let handler =
        ProduceHandler { service: service.clone(), deadline: call.deadline, reservations };
    let session = service.session.clone();
    tokio::spawn(absorb_self_wakes(async move {
        let order = ResponseOrder::Completion;
        pipeline::serve(requests, handler, error::stopped(&session), bounds, order, sender).await;
    }));
    Ok(ReceiverStream::new(receiver))
}

/// The request handler of one produce stream.
struct ProduceHandler {
    service: Service,
    deadline: Deadline,
    reservations: Reservations,
}

impl PipelineHandler<v1::ProduceRequest, v1::ProduceResponse> for ProduceHandler {
    fn parts(&self, request: &v1::ProduceRequest) -> usize {
        request.partitions.len()
    }

    fn is_congested(&self) -> bool {
        self.service.session.is_congested()
    }

    fn take_reservation(&self) -> Option<Share> {
        self.reservations.next()
    }

    fn start(&self, mut write: v1::ProduceRequest) -> BoxFuture<'static, v1::ProduceResponse> {
        let (correlation_id, mut results) = (write.correlation_id, empty_results(&write));
        let service = self.service.clone();
        let started = split_by_key(&service, &mut write, &mut results)
            .and_then(|()| parse_request(write, self.deadline))
            .and_then(|it| service.session.produce(it));
        match started {
            Err(error) => {
                let rejection =
                    rejection_response(correlation_id, results, &service.wire_error(error));
                std::future::ready(rejection).boxed()
            }
            Ok(outcomes) => async move {
                let outcomes = outcomes.await;
                response(correlation_id, results, outcomes, |error| service.wire_error(error))
            }
            .boxed(),
        }
    }
}
