//! `PublishStream`: pipelined publishing, with responses in request order.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kontiki_broker::Error;
use kontiki_broker::Publisher;
use kontiki_broker::memory::Share;
use kontiki_proto::v1;
use prost::Message as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::publish::parse_request;
use crate::deadline::Deadline;
use crate::metering::Reservations;
use crate::{Service, error};
use kontiki_gateway::pipeline::{self, PipelineHandler, PipelineLimits, ResponseOrder};
use kontiki_gateway::wakeups::absorb_self_wakes;

/// Publishes until the client half-closes the stream or the node stops.
pub(super) fn serve(
    service: Service,
    requests: Streaming<v1::PublishRequest>,
    deadline: Deadline,
    reservations: Reservations,
) -> ReceiverStream<Result<v1::PublishStreamResponse, Status>> {
    let (sender, receiver) = mpsc::channel(pipeline::RESPONSES_MAX);
    let bounds = PipelineLimits {
        requests: service.options.stream_unanswered_max,
        parts: service.options.stream_unanswered_messages_max,
        bytes: service.options.stream_unanswered_bytes_max,
    };
    tokio::spawn(absorb_self_wakes(async move {
        let session = service.session.clone();
        let publisher = session.publisher();
        let handler = PublishHandler { service, publisher, deadline, reservations };
        let order = ResponseOrder::Arrival;
        pipeline::serve(requests, handler, error::stopped(&session), bounds, order, sender).await;
    }));
    ReceiverStream::new(receiver)
}

/// The request handler of one publish stream.
struct PublishHandler {
    service: Service,
    publisher: Publisher,
    deadline: Deadline,
    reservations: Reservations,
}

impl PipelineHandler<v1::PublishRequest, v1::PublishStreamResponse> for PublishHandler {
    fn parts(&self, request: &v1::PublishRequest) -> usize {
        request.messages.len()
    }

    fn bytes(&self, request: &v1::PublishRequest) -> usize {
        request.encoded_len()
    }

    fn is_congested(&self) -> bool {
        self.service.session.is_congested()
    }

    fn take_reservation(&self) -> Option<Share> {
        self.reservations.next()
    }

    fn start(&self, request: v1::PublishRequest) -> BoxFuture<'static, v1::PublishStreamResponse> {
        let correlation_id = request.correlation_id;
        let failed = move |service: &Service, error: Error| v1::PublishStreamResponse {
            correlation_id,
            error: Some(service.wire_error(error)),
            results: Vec::new(),
        };
        let service = self.service.clone();
        match parse_request(request, self.deadline) {
            Err(error) => std::future::ready(failed(&service, error)).boxed(),
            Ok(publish) => {
                let published = self.publisher.publish(publish);
                async move {
                    match published.await {
                        Ok(published) => {
                            let results = service.publish_results(published);
                            v1::PublishStreamResponse { correlation_id, error: None, results }
                        }
                        Err(error) => failed(&service, error),
                    }
                }
                .boxed()
            }
        }
    }
}
