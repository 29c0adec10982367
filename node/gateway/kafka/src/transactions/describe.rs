//! `DescribeTransactions`: the producer and the latest transaction of transactional ids.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{
    ApiKey, DescribeTransactionsRequest, DescribeTransactionsResponse, ProducerId,
};
use kontiki_broker::Session;
use kontiki_broker::access::{Kind as ResourceKind, Right};
use kontiki_broker::transactions::admin::TransactionalIdInfo;

use super::error::code;
use super::state_name;
use crate::api::{Api, RequestContext};
use crate::groups::text;

pub(crate) struct DescribeTransactions;

impl Api for DescribeTransactions {
    const KEY: ApiKey = ApiKey::DescribeTransactions;
    const VERSIONS: (i16, i16) = (0, 0);
    type Request = DescribeTransactionsRequest;
    type Response = DescribeTransactionsResponse;

    async fn handle(
        call: RequestContext,
        request: DescribeTransactionsRequest,
    ) -> DescribeTransactionsResponse {
        let failed =
            |error: ResponseError| TransactionState::default().with_error_code(error.code());
        let mut states = Vec::with_capacity(request.transactional_ids.len());
        for name in request.transactional_ids {
            let state = match call.session.describe_transactional_id(&name).await {
                Ok(Some(found)) => state(&call.session, found),
                Ok(None) => failed(ResponseError::TransactionalIdNotFound),
                Err(error) => failed(code(&error, Self::KEY, call.version)),
            };
            states.push(state.with_transactional_id(name));
        }
        DescribeTransactionsResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_transaction_states(states)
    }
}

fn state(session: &Session, found: TransactionalIdInfo) -> TransactionState {
    let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in found.partitions {
        if session.client().allowed(Right::Describe, ResourceKind::Topic, &topic) {
            topics.entry(topic).or_default().push(partition.cast_signed());
        }
    }
    let topics = topics.into_iter().map(|(topic, partitions)| {
        TopicData::default().with_topic(text(topic).into()).with_partitions(partitions)
    });
    let started_ms = found.started_ms.map(|time_ms| time_ms + session.clock_skew_ms());
    TransactionState::default()
        .with_transaction_state(text(state_name(found.state)))
        .with_transaction_timeout_ms(i32::try_from(found.timeout_ms).unwrap_or(i32::MAX))
        .with_transaction_start_time_ms(started_ms.unwrap_or(-1))
        .with_producer_id(ProducerId(found.producer.id.0.cast_signed()))
        .with_producer_epoch(found.producer.epoch.0)
        .with_topics(topics.collect())
}
