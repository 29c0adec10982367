//! `kontiki.v1.Log`, with one file per method.
//!
//! `decode` converts record batches into individual records for clients that request that format.
//! `isolation` parses the isolation level of a read. `by_key` chooses the partitions of records.

pub(super) mod by_key;
mod decode;
mod delete_records;
mod fetch;
mod fetch_stream;
mod init_producer;
mod isolation;
mod list_offsets;
mod metadata;
mod produce;
mod produce_stream;
mod skip_damaged;
mod split;

use kontiki_proto::v1;
use kontiki_proto::v1::log_server::Log;
use tonic::Streaming;

pub(super) use self::metadata::partition_info;
pub(super) use self::produce::records_from_wire;
use crate::call::{Responses, calls};
use crate::conversion::DeferredResponses;

calls! {
    impl Log {
        timed metadata::metadata(MetadataRequest) -> MetadataResponse;
        manual produce::produce(ProduceRequest) -> ProduceResponse;
        manual fetch::fetch(FetchRequest) -> FetchResponse;
        manual list_offsets::list_offsets(ListOffsetsRequest) -> ListOffsetsResponse;
        timed init_producer::init_producer(InitProducerRequest) -> InitProducerResponse;
        timed delete_records::delete_records(DeleteRecordsRequest) -> DeleteRecordsResponse;
        timed skip_damaged::skip_damaged(SkipDamagedRequest) -> SkipDamagedResponse;
    }
    streams {
        type ProduceStreamStream = Responses<v1::ProduceResponse>;
        produce_stream::produce_stream(Streaming<v1::ProduceRequest>);
        type FetchStreamStream = DeferredResponses<v1::FetchStreamResponse>;
        fetch_stream::fetch_stream(Streaming<v1::FetchStreamRequest>);
    }
}
