//! `kontiki.v1.Exchanges`.
//!
//! * `wire`: protobuf conversions for exchanges and bindings
//! * `publish`, `publish_stream`: unary and streaming publishing

mod publish;
mod publish_stream;
mod wire;

use kontiki_broker::Error;
use kontiki_broker::exchanges::{BindingInfo, BindingQuery};
use kontiki_proto::v1;
use kontiki_proto::v1::exchanges_server::Exchanges;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

pub(super) use self::publish::publications_from_wire;
use super::deadline::Deadline;
use super::metering::Reservations;
use super::{Service, fields, size};

type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Exchanges for Service {
    async fn create_exchange(
        &self,
        request: Request<v1::CreateExchangeRequest>,
    ) -> RpcResult<v1::CreateExchangeResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let creation = async {
            let create = wire::exchange_from_wire(request.into_inner().exchange)?;
            deadline.within("CreateExchange", self.session.create_exchange(create)).await
        };
        let created = creation.await.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::CreateExchangeResponse { created }))
    }

    async fn delete_exchange(
        &self,
        request: Request<v1::DeleteExchangeRequest>,
    ) -> RpcResult<v1::DeleteExchangeResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let v1::DeleteExchangeRequest { exchange, if_unused } = request.into_inner();
        let deleted = self.session.delete_exchange(&exchange, if_unused);
        let unbound = deadline.within("DeleteExchange", deleted).await;
        let unbound = unbound.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::DeleteExchangeResponse { unbound }))
    }

    async fn list_exchanges(
        &self,
        request: Request<v1::ListExchangesRequest>,
    ) -> RpcResult<v1::ListExchangesResponse> {
        let v1::ListExchangesRequest { prefix, after, limit } = request.into_inner();
        let listed = self.session.list_exchanges(&prefix, &after, limit);
        let (exchanges, more) = listed.map_err(|error| self.status(error))?;
        let exchanges = exchanges.iter().map(|exchange| wire::exchange_to_wire(exchange)).collect();
        let (exchanges, truncated) = size::page(exchanges, self.options.answer_bytes_max);
        Ok(Response::new(v1::ListExchangesResponse { exchanges, more: more || truncated }))
    }

    async fn describe_exchange(
        &self,
        request: Request<v1::DescribeExchangeRequest>,
    ) -> RpcResult<v1::DescribeExchangeResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let name = request.into_inner().exchange;
        let described = async {
            fields::non_empty("exchange", &name)?;
            deadline.within("DescribeExchange", self.session.describe_exchange(&name)).await
        };
        let described = described.await.map_err(|error| self.status(error))?;
        let exchange = Some(wire::exchange_to_wire(&described.exchange));
        let bindings_from = described.bindings_from;
        Ok(Response::new(v1::DescribeExchangeResponse { exchange, bindings_from }))
    }

    async fn bind(&self, request: Request<v1::BindRequest>) -> RpcResult<v1::BindResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let bound = async {
            let bound = wire::binding_from_wire(request.into_inner().binding)?;
            deadline.within("Bind", self.session.bind(bound)).await
        };
        let created = bound.await.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::BindResponse { created }))
    }

    async fn unbind(&self, request: Request<v1::UnbindRequest>) -> RpcResult<v1::UnbindResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let unbound = async {
            let bound = wire::binding_from_wire(request.into_inner().binding)?;
            deadline.within("Unbind", self.session.unbind(bound)).await
        };
        let removed = unbound.await.map_err(|error| self.status(error))?;
        Ok(Response::new(v1::UnbindResponse { removed }))
    }

    async fn list_bindings(
        &self,
        request: Request<v1::ListBindingsRequest>,
    ) -> RpcResult<v1::ListBindingsResponse> {
        let v1::ListBindingsRequest { exchange, destination, after, limit } = request.into_inner();
        let ends = BindingQuery {
            source: exchange,
            to: destination.map(wire::destination_from_wire),
            after,
            limit,
        };
        let listed = self.session.list_bindings(&ends);
        let (bindings, more) = listed.map_err(|error: Error| self.status(error))?;
        let bindings = bindings.into_iter().map(|listed| {
            let BindingInfo { id, spec: bound, created_ms } = listed;
            let binding = Some(wire::binding_to_wire(bound));
            v1::list_bindings_response::Listed { id, binding, created_ms }
        });
        let (bindings, truncated) = size::page(bindings.collect(), self.options.answer_bytes_max);
        Ok(Response::new(v1::ListBindingsResponse { bindings, more: more || truncated }))
    }

    async fn publish(
        &self,
        request: Request<v1::PublishRequest>,
    ) -> RpcResult<v1::PublishResponse> {
        let deadline = Deadline::from_metadata(request.metadata());
        let published = self.publish_messages(request.into_inner(), deadline).await;
        published.map(Response::new).map_err(|error| self.status(error))
    }

    type PublishStreamStream = ReceiverStream<Result<v1::PublishStreamResponse, Status>>;

    async fn publish_stream(
        &self,
        request: Request<Streaming<v1::PublishRequest>>,
    ) -> RpcResult<Self::PublishStreamStream> {
        let deadline = Deadline::from_metadata(request.metadata());
        let reservations = Reservations::from_extensions(request.extensions());
        let requests = request.into_inner();
        Ok(Response::new(publish_stream::serve(self.clone(), requests, deadline, reservations)))
    }
}
