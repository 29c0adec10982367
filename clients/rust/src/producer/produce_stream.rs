//! The produce stream to one node, shared by all partitions that are routed to that node. After a
//! failure, the next request reopens it.

use std::sync::Arc;

use kontiki_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use crate::request_stream::{RequestStream, StreamingCall};
use crate::security::Channel;
use crate::{Client, Error};

/// The `ProduceStream` RPC, with one partition per request.
pub(crate) struct ProduceCall;

pub(crate) type Job = crate::request_stream::Job<ProduceCall>;

impl StreamingCall for ProduceCall {
    type Request = v1::ProduceRequest;
    type StreamResponse = v1::ProduceResponse;
    type Outcome = v1::ProduceResult;
    type Permit = ();

    async fn open(
        client: &Client,
        channel: Channel,
        requests: ReceiverStream<v1::ProduceRequest>,
    ) -> Result<Response<Streaming<v1::ProduceResponse>>, Status> {
        client.log(channel).produce_stream(requests).await
    }

    fn set_correlation_id(request: &mut v1::ProduceRequest, correlation_id: u64) {
        request.correlation_id = correlation_id;
    }

    fn parse_response(
        response: v1::ProduceResponse,
    ) -> (u64, Option<Result<v1::ProduceResult, Error>>) {
        (response.correlation_id, response.results.into_iter().next().map(Ok))
    }
}

/// Runs the stream until all senders of `jobs` are dropped and all requests have completed.
pub(crate) async fn run(client: Client, address: Arc<str>, mut jobs: mpsc::Receiver<Job>) {
    let mut next = jobs.recv().await;
    while let Some(first) = next {
        let error = match client.pool().get(&address).await {
            Ok(channel) => {
                let mut stream = RequestStream::new(&client, &address);
                let connection = Arc::clone(&channel.connection);
                let retired = || connection.is_retired();
                let error = match stream.serve(&client, channel, first, &mut jobs, retired).await {
                    Ok(unsent) => {
                        next = unsent;
                        continue;
                    }
                    Err(error) => error,
                };
                client.pool().discard(&address);
                stream.fail(&error);
                error
            }
            Err(error) => {
                // Opening the stream failed, so the request was never sent.
                let _ = first.response_tx.send(Err(error.clone()));
                error
            }
        };
        tracing::debug!(%address, %error, "produce stream failed");
        next = jobs.recv().await;
    }
}
