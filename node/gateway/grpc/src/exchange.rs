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
use tonic::Streaming;

pub(super) use self::publish::publications_from_wire;
use super::call::{Call, Responses, calls};
use super::metering::Reservations;
use super::{Service, fields, size};

calls! {
    impl Exchanges {
        timed self::create_exchange(CreateExchangeRequest) -> CreateExchangeResponse;
        timed self::delete_exchange(DeleteExchangeRequest) -> DeleteExchangeResponse;
        timed self::list_exchanges(ListExchangesRequest) -> ListExchangesResponse;
        timed self::describe_exchange(DescribeExchangeRequest) -> DescribeExchangeResponse;
        timed self::bind(BindRequest) -> BindResponse;
        timed self::unbind(UnbindRequest) -> UnbindResponse;
        timed self::list_bindings(ListBindingsRequest) -> ListBindingsResponse;
        manual publish::publish(PublishRequest) -> PublishResponse;
    }
    streams {
        type PublishStreamStream = Responses<v1::PublishStreamResponse>;
        self::publish_stream(Streaming<v1::PublishRequest>);
    }
}

async fn create_exchange(
    service: &Service,
    request: v1::CreateExchangeRequest,
) -> Result<v1::CreateExchangeResponse, Error> {
    let create = wire::exchange_from_wire(request.exchange)?;
    let created = service.session.create_exchange(create).await?;
    Ok(v1::CreateExchangeResponse { created })
}

async fn delete_exchange(
    service: &Service,
    request: v1::DeleteExchangeRequest,
) -> Result<v1::DeleteExchangeResponse, Error> {
    let v1::DeleteExchangeRequest { exchange, if_unused } = request;
    let unbound = service.session.delete_exchange(&exchange, if_unused).await?;
    Ok(v1::DeleteExchangeResponse { unbound })
}

async fn list_exchanges(
    service: &Service,
    request: v1::ListExchangesRequest,
) -> Result<v1::ListExchangesResponse, Error> {
    let v1::ListExchangesRequest { prefix, after, limit } = request;
    let (exchanges, more) = service.session.list_exchanges(&prefix, &after, limit)?;
    let exchanges = exchanges.iter().map(|exchange| wire::exchange_to_wire(exchange)).collect();
    let (exchanges, truncated) = size::page(exchanges, service.options.answer_bytes_max);
    Ok(v1::ListExchangesResponse { exchanges, more: more || truncated })
}

async fn describe_exchange(
    service: &Service,
    request: v1::DescribeExchangeRequest,
) -> Result<v1::DescribeExchangeResponse, Error> {
    let name = request.exchange;
    fields::non_empty("exchange", &name)?;
    let described = service.session.describe_exchange(&name).await?;
    let exchange = Some(wire::exchange_to_wire(&described.exchange));
    let bindings_from = described.bindings_from;
    Ok(v1::DescribeExchangeResponse { exchange, bindings_from })
}

async fn bind(service: &Service, request: v1::BindRequest) -> Result<v1::BindResponse, Error> {
    let bound = wire::binding_from_wire(request.binding)?;
    let created = service.session.bind(bound).await?;
    Ok(v1::BindResponse { created })
}

async fn unbind(
    service: &Service,
    request: v1::UnbindRequest,
) -> Result<v1::UnbindResponse, Error> {
    let bound = wire::binding_from_wire(request.binding)?;
    let removed = service.session.unbind(bound).await?;
    Ok(v1::UnbindResponse { removed })
}

async fn list_bindings(
    service: &Service,
    request: v1::ListBindingsRequest,
) -> Result<v1::ListBindingsResponse, Error> {
    let v1::ListBindingsRequest { exchange, destination, after, limit } = request;
    let ends = BindingQuery {
        source: exchange,
        to: destination.map(wire::destination_from_wire),
        after,
        limit,
    };
    let (bindings, more) = service.session.list_bindings(&ends)?;
    let bindings = bindings.into_iter().map(|listed| {
        let BindingInfo { id, spec: bound, created_ms } = listed;
        let binding = Some(wire::binding_to_wire(bound));
        v1::list_bindings_response::Listed { id, binding, created_ms }
    });
    let (bindings, truncated) = size::page(bindings.collect(), service.options.answer_bytes_max);
    Ok(v1::ListBindingsResponse { bindings, more: more || truncated })
}

async fn publish_stream(
    service: &Service,
    requests: Streaming<v1::PublishRequest>,
    call: Call,
) -> Result<Responses<v1::PublishStreamResponse>, Error> {
    let reservations = Reservations::from_extensions(&call.extensions);
    Ok(publish_stream::serve(service.clone(), requests, call.deadline, reservations))
}
