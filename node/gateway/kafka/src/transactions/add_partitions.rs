//! `AddPartitionsToTxn`: adds all of the named partitions to a transaction or none, and begins one
//! if none is open.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ApiKey};
use kontiki_broker::Error;

use super::error::{code, partition_code};
use super::{connections, identity};
use crate::api::{Api, RequestContext};

/// The first version that only Kafka's brokers send, to each other.
const BROKERS_ONLY_SINCE: i16 = 4;

pub(crate) struct AddPartitionsToTxn;

impl Api for AddPartitionsToTxn {
    const KEY: ApiKey = ApiKey::AddPartitionsToTxn;
    const VERSIONS: (i16, i16) = (0, 5);
    type Request = AddPartitionsToTxnRequest;
    type Response = AddPartitionsToTxnResponse;

    async fn handle(
        call: RequestContext,
        request: AddPartitionsToTxnRequest,
    ) -> AddPartitionsToTxnResponse {
        let response =
            AddPartitionsToTxnResponse::default().with_throttle_time_ms(call.throttle_ms);
        if call.version >= BROKERS_ONLY_SINCE {
            return response.with_error_code(ResponseError::ClusterAuthorizationFailed.code());
        }
        let name = request.v3_and_below_transactional_id.as_str();
        let producer =
            identity(request.v3_and_below_producer_id.0, request.v3_and_below_producer_epoch);
        let mut partitions = Vec::new();
        for topic in &request.v3_and_below_topics {
            let named = |number: &i32| (topic.name.to_string(), number.cast_unsigned());
            partitions.extend(topic.partitions.iter().map(named));
        }
        let count = partitions.len();
        connections::record(&call, name, producer);
        let added = call.session.add_partitions_to_transaction(name, producer, partitions);
        let codes = match Box::pin(added).await {
            Ok(errors) => partition_codes(&errors),
            Err(error) => vec![code(&error, Self::KEY, call.version).code(); count],
        };
        let mut codes = codes.into_iter();
        let topics = request.v3_and_below_topics.into_iter().map(|topic| {
            let partitions = topic.partitions.into_iter().map(|partition| {
                AddPartitionsToTxnPartitionResult::default()
                    .with_partition_index(partition)
                    .with_partition_error_code(codes.next().unwrap_or(-1))
            });
            AddPartitionsToTxnTopicResult::default()
                .with_name(topic.name)
                .with_results_by_partition(partitions.collect())
        });
        response.with_results_by_topic_v3_and_below(topics.collect())
    }
}

fn partition_codes(errors: &[Option<Error>]) -> Vec<i16> {
    let is_added = errors.iter().all(Option::is_none);
    let of_partition = |error: &Option<Error>| match error {
        Some(error) => partition_code(error, ApiKey::AddPartitionsToTxn).code(),
        None if is_added => 0,
        None => ResponseError::OperationNotAttempted.code(),
    };
    errors.iter().map(of_partition).collect()
}
