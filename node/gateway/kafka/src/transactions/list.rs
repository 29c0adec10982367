//! `ListTransactions`: the transactional ids that this node coordinates. Clients query every node.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_transactions_response::TransactionState;
use kafka_protocol::messages::{
    ApiKey, ListTransactionsRequest, ListTransactionsResponse, ProducerId,
};
use kontiki_broker::transactions::admin::TransactionalIdInfo;
use regex::{Regex, RegexBuilder};

use super::error::code;
use super::state_name;
use crate::api::{Api, RequestContext};
use crate::groups::text;

/// Kafka's transaction states.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];
/// Maximum length of a pattern, in bytes.
const PATTERN_BYTES_MAX: usize = 4 << 10;
/// Maximum size of a compiled pattern, in bytes.
const COMPILED_BYTES_MAX: usize = 1 << 20;

pub(crate) struct ListTransactions;

impl Api for ListTransactions {
    const KEY: ApiKey = ApiKey::ListTransactions;
    const VERSIONS: (i16, i16) = (0, 2);
    type Request = ListTransactionsRequest;
    type Response = ListTransactionsResponse;

    async fn handle(
        call: RequestContext,
        request: ListTransactionsRequest,
    ) -> ListTransactionsResponse {
        let response = ListTransactionsResponse::default().with_throttle_time_ms(call.throttle_ms);
        let Some(filter) = Filter::of(&request, call.session.time_ms()) else {
            return response.with_error_code(ResponseError::InvalidRegularExpression.code());
        };
        let matches = |found: &TransactionalIdInfo| filter.matches(found);
        let all = match call.session.list_transactional_ids(&matches).await {
            Ok(all) => all,
            // Java's admin client retries this code on the same node, and gives up on others.
            Err(error) if error.is_retryable() => {
                return response.with_error_code(ResponseError::CoordinatorLoadInProgress.code());
            }
            Err(error) => {
                return response.with_error_code(code(&error, Self::KEY, call.version).code());
            }
        };
        let states = all.into_iter().map(|found| {
            TransactionState::default()
                .with_producer_id(ProducerId(found.producer.id.0.cast_signed()))
                .with_transaction_state(text(state_name(found.state)))
                .with_transactional_id(text(found.name).into())
        });
        let mut unknown = request.state_filters;
        unknown.retain(|state| !STATES.contains(&state.as_str()));
        response.with_unknown_state_filters(unknown).with_transaction_states(states.collect())
    }
}

/// The conditions of a request. An empty or absent one matches every transactional id.
struct Filter {
    states: BTreeSet<String>,
    producers: BTreeSet<i64>,
    started_before_ms: Option<i64>,
    pattern: Option<Regex>,
}

impl Filter {
    /// Returns `None` if the request's pattern is invalid or too large.
    fn of(request: &ListTransactionsRequest, now_ms: i64) -> Option<Self> {
        let pattern = match request.transactional_id_pattern.as_deref() {
            None | Some("") => None,
            Some(pattern) if pattern.len() > PATTERN_BYTES_MAX => return None,
            Some(pattern) => {
                let mut whole = RegexBuilder::new(&format!("^(?:{pattern})$"));
                Some(whole.size_limit(COMPILED_BYTES_MAX).build().ok()?)
            }
        };
        let duration_ms = request.duration_filter;
        Some(Self {
            states: request.state_filters.iter().map(ToString::to_string).collect(),
            producers: request.producer_id_filters.iter().map(|id| id.0).collect(),
            started_before_ms: (duration_ms >= 0).then(|| now_ms.saturating_sub(duration_ms)),
            pattern,
        })
    }

    fn matches(&self, found: &TransactionalIdInfo) -> bool {
        let started_before = |limit_ms| found.started_ms.is_some_and(|time_ms| time_ms < limit_ms);
        let producer = found.producer.id.0.cast_signed();
        (self.states.is_empty() || self.states.contains(state_name(found.state)))
            && (self.producers.is_empty() || self.producers.contains(&producer))
            && self.started_before_ms.is_none_or(started_before)
            && self.pattern.as_ref().is_none_or(|pattern| pattern.is_match(&found.name))
    }
}
