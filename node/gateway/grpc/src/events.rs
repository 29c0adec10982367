//! `kontiki.v1.Events`.
//!
//! * `append`: `Append` and `AppendBatch`
//! * `read`: `Read` and `Subscribe`
//! * `streams`: describes, alters and deletes streams
//! * `wire`: protobuf conversions

mod append;
mod read;
mod streams;
mod wire;

use kontiki_broker::Error;
use kontiki_proto::v1;
use kontiki_proto::v1::events_server::Events;

pub(crate) use self::wire::{append_from_wire, appended_to_wire, filter_from_wire};
use super::Service;
use super::call::{Call, Responses, calls};

calls! {
    impl Events {
        timed self::create_store(CreateStoreRequest) -> CreateStoreResponse;
        timed append::append(AppendRequest) -> AppendResponse;
        manual append::append_batch(AppendBatchRequest) -> AppendBatchResponse;
        manual self::read(ReadEventsRequest) -> ReadEventsResponse;
        timed streams::describe_stream(DescribeStreamRequest) -> DescribeStreamResponse;
        timed streams::alter_stream(AlterStreamRequest) -> AlterStreamResponse;
        timed streams::delete_stream(DeleteStreamRequest) -> DeleteStreamResponse;
    }
    streams {
        type SubscribeStream = Responses<v1::SubscribeEventsResponse>;
        read::subscribe(v1::SubscribeEventsRequest);
    }
}

async fn create_store(
    service: &Service,
    request: v1::CreateStoreRequest,
) -> Result<v1::CreateStoreResponse, Error> {
    let store = request.store;
    service.session.create_event_store(&store).await?;
    Ok(v1::CreateStoreResponse::default())
}

async fn read(
    service: &Service,
    request: v1::ReadEventsRequest,
    call: Call,
) -> Result<v1::ReadEventsResponse, Error> {
    let store = request.selection.as_ref().map_or("", |selection| selection.store.as_str());
    let conversion =
        service.conversion(request.conversion.as_ref(), &call.metadata).await?.of(store);
    let page = call.deadline.within("Read", service.handle_read_events(request)).await?;
    conversion.of_stream(page.stream.is_some()).truncated(page).await
}

#[cfg(test)]
mod tests;
