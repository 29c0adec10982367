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
use crate::held::Charges;
use crate::{Service, error};
use kontiki_gateway::answers::{self, Bounds, Order, Serve};

/// Serves send requests until the client half-closes the stream or the node stops.
pub(super) fn serve(
    service: Service,
    requests: Streaming<v1::SendRequest>,
    deadline: Deadline,
    charges: Charges,
) -> ReceiverStream<Result<v1::SendStreamResponse, Status>> {
    let (sender, receiver) = mpsc::channel(answers::ANSWERS);
    let bounds = Bounds {
        requests: service.options.stream_unanswered_max,
        parts: service.options.stream_unanswered_messages_max,
        bytes: usize::MAX,
    };
    tokio::spawn(async move {
        let session = service.session.clone();
        let sends = Sends { service, deadline, charges };
        let order = Order::AsFinished;
        answers::serve(requests, sends, error::stopped(&session), bounds, order, sender).await;
    });
    ReceiverStream::new(receiver)
}

/// The request handler of one send stream.
struct Sends {
    service: Service,
    deadline: Deadline,
    charges: Charges,
}

impl Serve<v1::SendRequest, v1::SendStreamResponse> for Sends {
    fn parts(&self, request: &v1::SendRequest) -> usize {
        request.messages.len()
    }

    fn charge(&self) -> Option<Share> {
        self.charges.next()
    }

    fn start(&self, request: v1::SendRequest) -> BoxFuture<'static, v1::SendStreamResponse> {
        let correlation_id = request.correlation_id;
        let failed = move |service: &Service, error: Error| v1::SendStreamResponse {
            correlation_id,
            error: Some(service.error(error)),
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
