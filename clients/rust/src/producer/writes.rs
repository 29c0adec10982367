//! The produce stream to one node, shared by all partitions that are routed to that node. After a
//! failure, the next request reopens it.

use std::sync::Arc;

use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use crate::link::{Call, Link};
use crate::security::Channel;
use crate::{Client, Error};

/// The `ProduceStream` RPC, with one partition per request.
pub(crate) struct Write;

pub(crate) type Job = crate::link::Job<Write>;

impl Call for Write {
    type Request = v1::ProduceRequest;
    type Answer = v1::ProduceResponse;
    type Outcome = v1::ProduceResult;
    type Share = ();

    async fn open(
        client: &Client,
        channel: Channel,
        requests: ReceiverStream<v1::ProduceRequest>,
    ) -> Result<Response<Streaming<v1::ProduceResponse>>, Status> {
        client.log(channel).produce_stream(requests).await
    }

    fn number(request: &mut v1::ProduceRequest, correlation_id: u64) {
        request.correlation_id = correlation_id;
    }

    fn read(answer: v1::ProduceResponse) -> (u64, Option<Result<v1::ProduceResult, Error>>) {
        (answer.correlation_id, answer.results.into_iter().next().map(Ok))
    }
}

/// Runs the stream until all senders of `jobs` are dropped and all requests have completed.
pub(crate) async fn run(client: Client, address: Arc<str>, mut jobs: mpsc::Receiver<Job>) {
    let mut next = jobs.recv().await;
    while let Some(first) = next {
        let error = match client.pool().get(&address).await {
            Ok(channel) => {
                let mut link = Link::new(&client, &address);
                let connection = Arc::clone(&channel.connection);
                let retired = || connection.is_retired();
                let error = match link.serve(&client, channel, first, &mut jobs, retired).await {
                    Ok(kept) => {
                        next = kept;
                        continue;
                    }
                    Err(error) => error,
                };
                client.pool().discard(&address);
                link.fail(&error);
                error
            }
            Err(error) => {
                // The request was not sent.
                let _ = first.answer.send(Err(error.clone()));
                error
            }
        };
        tracing::debug!(%address, %error, "produce stream failed");
        next = jobs.recv().await;
    }
}
