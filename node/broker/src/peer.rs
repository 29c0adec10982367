//! The gRPC service for requests from other nodes. Dispatches each to the responsible service.

use futures_util::stream::BoxStream;
use kontiki_base::Error;
use kontiki_cluster::backup::part_to_wire;
use kontiki_proto::node::peer_server::Peer;
use kontiki_proto::node::{
    ActivityPart, ActivityRequest, BarrierRequest, BarrierResponse, CloseConnectionRequest,
    CloseConnectionResponse, ConnectionQuery, ConnectionReport, ConsumeRequest, ConsumeResponse,
    ControlShardRequest, ControlShardResponse, CopyPart, DiskState, Failure, FoundRequest,
    FoundResponse, GatewayMessage, HistoryRequest, HistoryResponse, HoldShardsRequest,
    HoldShardsResponse, IdentifyRequest, IdentifyResponse, InviteRequest, InviteResponse,
    JoinRequest, JoinResponse, KeepCopiesRequest, KeepCopiesResponse, PassReplyRequest,
    PassReplyResponse, ProposeRequest, ProposeResponse, ReadCopyRequest, ReadRequest, ReadResponse,
    ReleaseShardsRequest, ReleaseShardsResponse, StatusRequest, StatusResponse,
    SubscriptionsRequest, SubscriptionsResponse,
};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::activity;
use crate::broker::Broker;

/// Serves `kontiki.node.v1.Peer`.
pub struct PeerService(Broker);

impl PeerService {
    pub(crate) fn new(broker: Broker) -> Self {
        Self(broker)
    }
}

impl Peer for PeerService {
    async fn identify(
        &self,
        _: Request<IdentifyRequest>,
    ) -> Result<Response<IdentifyResponse>, Status> {
        Ok(Response::new(self.0.cluster.identify_self()))
    }

    async fn found(
        &self,
        request: Request<FoundRequest>,
    ) -> Result<Response<FoundResponse>, Status> {
        self.0.cluster.handle_bootstrap(request.into_inner()).await.map(Response::new)
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let response = self.0.cluster.handle_join(request.into_inner()).await;
        Ok(Response::new(response.unwrap_or_else(|error| JoinResponse {
            failure: Some(Failure::from(&error)),
            ..JoinResponse::default()
        })))
    }

    async fn invite(
        &self,
        request: Request<InviteRequest>,
    ) -> Result<Response<InviteResponse>, Status> {
        let response = self.0.cluster.accept_invitation(request.get_ref());
        let to_response = |error: Error| InviteResponse { failure: Some(Failure::from(&error)) };
        Ok(Response::new(response.unwrap_or_else(to_response)))
    }

    async fn propose(
        &self,
        request: Request<ProposeRequest>,
    ) -> Result<Response<ProposeResponse>, Status> {
        Ok(Response::new(self.0.node().serve_proposal(request.into_inner()).await))
    }

    type ProposeStreamStream = BoxStream<'static, Result<ProposeResponse, Status>>;

    async fn propose_stream(
        &self,
        request: Request<Streaming<ProposeRequest>>,
    ) -> Result<Response<Self::ProposeStreamStream>, Status> {
        Ok(Response::new(self.0.node().serve_proposal_stream(request.into_inner())))
    }

    async fn read(&self, request: Request<ReadRequest>) -> Result<Response<ReadResponse>, Status> {
        Ok(Response::new(self.0.node().serve_read(request.into_inner()).await))
    }

    type ConsumeStream = BoxStream<'static, Result<ConsumeResponse, Status>>;

    async fn consume(
        &self,
        request: Request<Streaming<ConsumeRequest>>,
    ) -> Result<Response<Self::ConsumeStream>, Status> {
        Ok(Response::new(self.0.node().serve_reads(request.into_inner())))
    }

    async fn barrier(
        &self,
        request: Request<BarrierRequest>,
    ) -> Result<Response<BarrierResponse>, Status> {
        Ok(Response::new(self.0.node().serve_barrier(request.into_inner()).await))
    }

    async fn control_shard(
        &self,
        request: Request<ControlShardRequest>,
    ) -> Result<Response<ControlShardResponse>, Status> {
        let result = self.0.cluster.control(request.into_inner()).await;
        let failure = result.err().map(|error| Failure::from(&error));
        Ok(Response::new(ControlShardResponse { failure }))
    }

    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        Ok(Response::new(self.0.cluster.status_for(request.get_ref())))
    }

    async fn subscriptions(
        &self,
        _: Request<SubscriptionsRequest>,
    ) -> Result<Response<SubscriptionsResponse>, Status> {
        let open = self.0.services.log.open_subscriptions();
        Ok(Response::new(SubscriptionsResponse { subscriptions: open }))
    }

    async fn pass_reply(
        &self,
        request: Request<PassReplyRequest>,
    ) -> Result<Response<PassReplyResponse>, Status> {
        let result = self.0.services.queues.accept_forwarded_reply(request.into_inner());
        let failure = result.err().map(|error| Failure::from(&error));
        Ok(Response::new(PassReplyResponse { failure }))
    }

    async fn ask_gateway(
        &self,
        request: Request<GatewayMessage>,
    ) -> Result<Response<GatewayMessage>, Status> {
        Ok(Response::new(GatewayMessage { body: self.0.respond(&request.get_ref().body) }))
    }

    async fn list_connections(
        &self,
        request: Request<ConnectionQuery>,
    ) -> Result<Response<ConnectionReport>, Status> {
        Ok(Response::new(self.0.services.monitoring.report_connections(request.get_ref())))
    }

    async fn close_connection(
        &self,
        request: Request<CloseConnectionRequest>,
    ) -> Result<Response<CloseConnectionResponse>, Status> {
        let was_open = self.0.services.monitoring.close_own_connection(request.get_ref());
        Ok(Response::new(CloseConnectionResponse { was_open }))
    }

    async fn exchange_disk_state(
        &self,
        request: Request<DiskState>,
    ) -> Result<Response<DiskState>, Status> {
        Ok(Response::new(self.0.cluster.exchange_disk_state(request.get_ref())))
    }

    async fn hold_shards(
        &self,
        request: Request<HoldShardsRequest>,
    ) -> Result<Response<HoldShardsResponse>, Status> {
        Ok(Response::new(self.0.services.backups.handle_hold(request.into_inner()).await))
    }

    async fn release_shards(
        &self,
        request: Request<ReleaseShardsRequest>,
    ) -> Result<Response<ReleaseShardsResponse>, Status> {
        Ok(Response::new(self.0.services.backups.handle_release(request.into_inner()).await))
    }

    async fn keep_copies(
        &self,
        request: Request<KeepCopiesRequest>,
    ) -> Result<Response<KeepCopiesResponse>, Status> {
        Ok(Response::new(self.0.services.backups.handle_keep(request.get_ref())))
    }

    type ActivityStream = BoxStream<'static, Result<ActivityPart, Status>>;

    async fn activity(
        &self,
        request: Request<ActivityRequest>,
    ) -> Result<Response<Self::ActivityStream>, Status> {
        let objects = request.into_inner().clients_of;
        if !objects.is_empty() {
            let parts =
                crate::diagnosis::report_clients(self.0.services.monitoring.clone(), objects);
            return Ok(Response::new(Box::pin(parts.map(Ok))));
        }
        let parts = ReceiverStream::new(activity::stream_report(&self.0.services.monitoring));
        Ok(Response::new(Box::pin(parts.map(Ok))))
    }

    async fn history(
        &self,
        request: Request<HistoryRequest>,
    ) -> Result<Response<HistoryResponse>, Status> {
        Ok(Response::new(activity::history::export(&self.0.services.monitoring, request.get_ref())))
    }

    type ReadCopyStream = BoxStream<'static, Result<CopyPart, Status>>;

    async fn read_copy(
        &self,
        request: Request<ReadCopyRequest>,
    ) -> Result<Response<Self::ReadCopyStream>, Status> {
        let parts: Self::ReadCopyStream =
            match self.0.services.backups.handle_read(request.into_inner()) {
                Ok(parts) => {
                    Box::pin(ReceiverStream::new(parts).map(|part| Ok(part_to_wire(part))))
                }
                Err(error) => Box::pin(tokio_stream::once(Ok(part_to_wire(Err(error))))),
            };
        Ok(Response::new(parts))
    }
}
