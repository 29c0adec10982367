//! `ListTransactions`: always returns an empty list.

use kafka_protocol::messages::{ApiKey, ListTransactionsRequest, ListTransactionsResponse};

use crate::api::{Api, RequestContext};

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
        let mut unknown = request.state_filters;
        unknown.retain(|state| !STATES.contains(&state.as_str()));
        ListTransactionsResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_unknown_state_filters(unknown)
    }
}
