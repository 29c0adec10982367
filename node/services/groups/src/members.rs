//! Forwards members' join, heartbeat and leave requests to the group coordinator.

use kontiki_base::Error;
use kontiki_shards::{Routing, boxed};

use crate::Groups;
use crate::coordinator::{CoordinatorRequest, CoordinatorResponse};
use crate::request::CallCoordinator;

impl Groups {
    /// Sends a request to a group's coordinator. The call can block for long: a join, for example,
    /// waits for all other members.
    #[boxed]
    pub async fn call_coordinator(
        &self,
        group: &str,
        request: CoordinatorRequest,
        routing: Routing,
    ) -> Result<CoordinatorResponse, Error> {
        if matches!(&request, CoordinatorRequest::Heartbeat(heartbeat) if heartbeat.is_share) {
            self.check_share(group)?;
        }
        self.call_leader(group, CallCoordinator(request), routing).await
    }
}
