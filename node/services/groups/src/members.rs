//! Forwards members' join, heartbeat and leave requests to the group coordinator, and authorizes
//! their topic patterns.

use kontiki_shards::{Code, Error, Kind, Routing, boxed};

use crate::Groups;
use crate::coordinator::{CoordinatorRequest, CoordinatorResponse, GroupRejection, Pattern};
use crate::error::rejection_error;
use crate::request::CallCoordinator;
use crate::topics::matcher;

impl Groups {
    /// Sends a request to a group's coordinator. The call can block for long: a join, for example,
    /// waits for all other members.
    ///
    /// # Errors
    /// The coordinator rejects the request or is unavailable.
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

    /// Checks that the client may read every topic that a pattern matches.
    ///
    /// # Errors
    /// The pattern is invalid or matches a topic that the client may not read.
    pub fn check_pattern(
        &self,
        pattern: &Pattern,
        may_read: impl Fn(&str) -> bool,
    ) -> Result<(), Error> {
        let matches =
            matcher(pattern).ok_or_else(|| rejection_error("", GroupRejection::InvalidPattern))?;
        let all_readable = self.node.catalog.read(|catalog| {
            let mut topics = catalog.active_topics().filter(|topic| topic.queue.is_none());
            topics.all(|topic| !matches(&topic.name) || may_read(&topic.name))
        });
        if all_readable {
            return Ok(());
        }
        let detail = format!(
            "pattern {:?} matches topics that you are not permitted to read: narrow the pattern, \
             or list the topics by name",
            pattern.text
        );
        Err(Error::new(Kind::Denied, Code::NOT_PERMITTED, detail))
    }
}
