//! Serves the reads of other nodes: single calls, and the stream that has an [`Outbox`].

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::stream::{self, BoxStream};
use kontiki_base::Error;
use kontiki_proto::node::{
    ConsumeRequest, ConsumeResponse, Credit, Failure, ReadRequest, ReadResponse,
};
use kontiki_state::catalog::FeatureLevel;
use kontiki_storage::id::ShardId;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::{Status, Streaming};

use crate::node::Node;
use crate::outbox::{self, Flow, Outbox, RECEIPT_ID, is_covered, payload_bytes};
use crate::read::ReadOutput;
use crate::standing::DeliverySender;
use crate::wire::Request;

/// A response of this size needs no turn, such as the access rules that an append reads first.
const UNRESERVED_BYTES_MAX: u64 = 1 << 10;
/// How long a response waits for its turn with its payloads. On a fast link, that is enough.
const LOADED_WAIT_MAX: Duration = Duration::from_millis(50);
/// The same for a response that has waited for a turn already, and then lost it to a slow disk.
const RELOADED_WAIT_MAX: Duration = Duration::from_secs(1);

/// A read that has arrived on a stream.
struct StreamedRead {
    outbox: Arc<Outbox>,
    id: u64,
    credits: watch::Receiver<Credit>,
    is_standing: bool,
    has_window: bool,
}

/// Ends the stream, also if its task is aborted.
struct CloseGuard(Arc<Outbox>);

impl Drop for CloseGuard {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Node {
    /// Serves a forwarded read as the leader.
    pub async fn serve_read(&self, read: ReadRequest) -> ReadResponse {
        let (shard, deadline) = (ShardId(read.shard), deadline_of(&read));
        to_wire(match Request::decode(&read.request) {
            Ok(request) => self.dispatch_read(shard, request, deadline).await,
            Err(error) => Err(error.into()),
        })
    }

    /// Serves the stream of another node's reads, which are canceled when it ends.
    pub fn serve_reads(
        self: &Arc<Self>,
        requests: Streaming<ConsumeRequest>,
    ) -> BoxStream<'static, Result<ConsumeResponse, Status>> {
        let outbox = Outbox::new(self.reads.link_waits.clone());
        let guard = CloseGuard(Arc::clone(&outbox));
        self.spawn("forwarded reads", Arc::clone(self).take_reads(requests, guard));
        Box::pin(stream::poll_fn(move |context| outbox.poll_next(context).map(|it| it.map(Ok))))
    }

    async fn take_reads(
        self: Arc<Self>,
        mut requests: Streaming<ConsumeRequest>,
        guard: CloseGuard,
    ) {
        let outbox = &guard.0;
        while let Ok(Some(ConsumeRequest { id, read, credit, receipts })) = requests.message().await
        {
            match (read, credit) {
                _ if id == RECEIPT_ID => outbox.on_receipts(receipts),
                (None, None) => outbox.cancel(id),
                (None, Some(credit)) => outbox.set_credit(id, credit),
                (Some(read), credit) => {
                    let has_window = self.supports(FeatureLevel::READ_WINDOWS);
                    let credits = outbox.open(id, credit.unwrap_or_default(), has_window);
                    let (outbox, is_standing) = (Arc::clone(outbox), credit.is_some());
                    let streamed = StreamedRead { outbox, id, credits, is_standing, has_window };
                    // A read from the disk must not delay the others.
                    self.spawn("forwarded read", Arc::clone(&self).serve_streamed(read, streamed));
                }
            }
        }
    }

    async fn serve_streamed(self: Arc<Self>, read: ReadRequest, streamed: StreamedRead) {
        let StreamedRead { outbox, id, mut credits, is_standing, has_window } = streamed;
        let (shard, deadline) = (ShardId(read.shard), deadline_of(&read));
        let request = Request::decode(&read.request);
        // Reads that name no partition share a flow for each shard.
        let partition = request.as_ref().ok().and_then(Request::first_partition);
        let flow = Flow::new(&outbox, partition.unwrap_or(u64::MAX - u64::from(shard.0)));
        let deliveries = is_standing.then(|| DeliverySender::remote(id, credits.clone(), &flow));
        let served = async {
            let mut request = request?;
            let Request::Receive(receive) = &mut request else {
                return self.read_in_turn(shard, request, deadline, &flow).await;
            };
            (receive.deliveries, receive.flow) = (deliveries, has_window.then(|| flow.clone()));
            self.dispatch_read(shard, request, deadline).await
        };
        let result = tokio::select! {
            biased;
            result = AssertUnwindSafe(served).catch_unwind() => match result {
                Ok(result) => result,
                Err(panic) if is_standing => resume_unwind(panic),
                // As in a call of its own, a panic fails only this read.
                Err(_) => Err(Error::internal("a read panicked")),
            },
            // A standing receive notices its cancellation itself.
            _ = credits.changed(), if !is_standing => return,
        };
        flow.send(id, to_wire(result), true);
    }

    /// Serves a read without side effects. If its response gets no turn soon, it is read again,
    /// because waiting payloads would use up the memory of this node's own readers.
    async fn read_in_turn(
        &self,
        shard: ShardId,
        mut request: Request,
        deadline: Instant,
        flow: &Flow,
    ) -> Result<ReadOutput, Error> {
        let until = Instant::now() + Duration::from_millis(request.wait_ms().into());
        let mut bytes_max = if request.is_filtered() { u64::MAX } else { flow.room() };
        let (mut turn, mut wait) = (None, LOADED_WAIT_MAX);
        loop {
            let reading = self.dispatch_read(shard, request.cut_to(bytes_max), deadline);
            let output = outbox::release_if_slow(pin!(reading), || turn = None).await?;
            let bytes = payload_bytes(&output.payloads);
            let reserved = turn.take().as_ref().map_or(0, outbox::Reservation::bytes);
            if bytes <= UNRESERVED_BYTES_MAX
                || is_covered(bytes, reserved)
                || flow.wait_for_turn(bytes, Instant::now() + wait).await.is_some()
            {
                return Ok(output);
            }
            drop(output);
            // A response that exceeds its limit cannot be cut further.
            let is_cut = bytes <= bytes_max && !request.is_filtered();
            let wanted = if is_cut { bytes.min(flow.room()) } else { bytes };
            if !request.is_filtered() {
                bytes_max = wanted;
            }
            let granted = flow.wait_for_turn(wanted, outbox::turn_deadline(until, deadline));
            turn = Some(granted.await.ok_or_else(outbox::full_link_error)?);
            request.set_wait_ms(0);
            wait = RELOADED_WAIT_MAX;
        }
    }

    async fn dispatch_read(
        &self,
        shard: ShardId,
        request: Request,
        deadline: Instant,
    ) -> Result<ReadOutput, Error> {
        let replica = self.raft.shard(shard);
        let replica = replica.ok_or_else(|| Error::not_leader(&format!("shard {shard}"), None))?;
        self.catalog.require_floor()?;
        let handler = self.read_handler().ok_or_else(Error::stopping)?;
        handler.serve(replica, request, deadline).await
    }
}

fn deadline_of(read: &ReadRequest) -> Instant {
    Instant::now() + Duration::from_millis(read.timeout_ms.into())
}

fn to_wire(result: Result<ReadOutput, Error>) -> ReadResponse {
    match result {
        Ok(ReadOutput { response, payloads }) => {
            ReadResponse { failure: None, response: response.encode(), payloads }
        }
        Err(error) => ReadResponse { failure: Some(Failure::from(&error)), ..Default::default() },
    }
}
