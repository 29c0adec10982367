//! `SendStream`: pipelined send requests, with responses in completion order.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kontiki_broker::Error;
use kontiki_broker::memory::Share;
use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::deadline::Deadline;
use crate::metering::Reservations;
use crate::{Service, error};
use kontiki_gateway::pipeline::{self, PipelineHandler, PipelineLimits, ResponseOrder};
use kontiki_gateway::wakeups::absorb_self_wakes;

/// Serves send requests until the client half-closes the stream or the node stops.
pub(super) fn serve(
    service: Service,
    requests: Streaming<v1::SendRequest>,
    deadline: Deadline,
    reservations: Reservations,
) -> ReceiverStream<Result<v1::SendStreamResponse, Status>> {
    let (sender, receiver) = mpsc::channel(pipeline::RESPONSES_MAX);
    let bounds = PipelineLimits {
        requests: service.options.stream_unanswered_max,
        parts: service.options.stream_unanswered_messages_max,
        bytes: usize::MAX,
    };
    tokio::spawn(absorb_self_wakes(async move {
        let session = service.session.clone();
        let handler = SendHandler { service, deadline, reservations };
        let order = ResponseOrder::Completion;
        pipeline::serve(requests, handler, error::stopped(&session), bounds, order, sender).await;
    }));
    ReceiverStream::new(receiver)
}

/// The request handler of one send stream.
struct SendHandler {
    service: Service,
    deadline: Deadline,
    reservations: Reservations,
}

impl PipelineHandler<v1::SendRequest, v1::SendStreamResponse> for SendHandler {
    fn parts(&self, request: &v1::SendRequest) -> usize {
        request.messages.len()
    }

    fn is_congested(&self) -> bool {
        self.service.session.is_congested()
    }

    fn take_reservation(&self) -> Option<Share> {
        self.reservations.next()
    }

    fn start(&self, request: v1::SendRequest) -> BoxFuture<'static, v1::SendStreamResponse> {
        let correlation_id = request.correlation_id;
        let failed = move |service: &Service, error: Error| v1::SendStreamResponse {
            correlation_id,
            error: Some(service.wire_error(error)),
            results: Vec::new(),
        };
        let service = self.service.clone();
        match service.send_messages(request, self.deadline) {
            Err(error) => std::future::ready(failed(&service, error)).boxed(),
            Ok(sent) => async move {
                match sent.await {
                    Ok(results) => v1::SendStreamResponse { correlation_id, error: None, results },
                    Err(error) => failed(&service, error),
                }
            }
            .boxed(),
        }
    }
}
