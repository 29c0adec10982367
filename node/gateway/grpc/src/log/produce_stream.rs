//! `ProduceStream`: pipelined produce requests, with responses in completion order.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kontiki_broker::memory::Share;
use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::produce::{names, refusal, request, response};
use crate::deadline::Deadline;
use crate::held::Charges;
use crate::{Service, error};
use kontiki_gateway::answers::{self, Bounds, Order, Serve};

impl Service {
    /// Serves produce requests until the client half-closes the stream or the node stops.
    pub(super) fn write_stream(
        &self,
        requests: Streaming<v1::ProduceRequest>,
        deadline: Deadline,
        charges: Charges,
    ) -> ReceiverStream<Result<v1::ProduceResponse, Status>> {
        let (sender, receiver) = mpsc::channel(answers::ANSWERS);
        let bounds = Bounds {
            requests: self.options.stream_unanswered_max,
            parts: self.options.stream_unanswered_partitions_max,
            bytes: usize::MAX,
        };
        let writes = Writes { service: self.clone(), deadline, charges };
        let session = self.session.clone();
        tokio::spawn(async move {
            let order = Order::AsFinished;
            answers::serve(requests, writes, error::stopped(&session), bounds, order, sender).await;
        });
        ReceiverStream::new(receiver)
    }
}

/// The request handler of one produce stream.
struct Writes {
    service: Service,
    deadline: Deadline,
    charges: Charges,
}

impl Serve<v1::ProduceRequest, v1::ProduceResponse> for Writes {
    fn parts(&self, request: &v1::ProduceRequest) -> usize {
        request.partitions.len()
    }

    fn charge(&self) -> Option<Share> {
        self.charges.next()
    }

    fn start(&self, write: v1::ProduceRequest) -> BoxFuture<'static, v1::ProduceResponse> {
        let correlation_id = write.correlation_id;
        let names = names(&write);
        let service = self.service.clone();
        let begun = request(write, self.deadline).and_then(|it| service.session.produce(it));
        match begun {
            Err(error) => {
                let refusal = refusal(correlation_id, names, &service.error(error));
                std::future::ready(refusal).boxed()
            }
            Ok(outcomes) => async move {
                let outcomes = outcomes.await;
                response(correlation_id, names, outcomes, |error| service.error(error))
            }
            .boxed(),
        }
    }
}
