//! `DeleteGroups`: deletes empty groups and their offsets.

use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{ApiKey, DeleteGroupsRequest, DeleteGroupsResponse};

use super::error::code;
use super::stored_name;
use crate::api::{Api, RequestContext};

pub(crate) struct DeleteGroups;

impl Api for DeleteGroups {
    const KEY: ApiKey = ApiKey::DeleteGroups;
    const VERSIONS: (i16, i16) = (0, 2);
    type Request = DeleteGroupsRequest;
    type Response = DeleteGroupsResponse;

    async fn handle(call: RequestContext, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
        let mut results = Vec::with_capacity(request.groups_names.len());
        for group in request.groups_names {
            let deleted =
                call.session.delete_group(stored_name(&group.0), call.session.routing()).await;
            let error_code = deleted.map_or_else(|error| code(&error).code(), |()| 0);
            results.push(
                DeletableGroupResult::default().with_group_id(group).with_error_code(error_code),
            );
        }
        DeleteGroupsResponse::default()
            .with_throttle_time_ms(call.throttle_ms)
            .with_results(results)
    }
}
