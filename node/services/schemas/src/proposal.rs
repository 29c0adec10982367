//! Proposes a change on the condition that its subject is unchanged.
//!
//! The catalog refuses the duplicate of an applied command like any other outdated one. After a
//! refusal the caller decides again from the current state, where it may find its own change.

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::{Node, RetryPolicy};
use kontiki_state::catalog::schemas::{Change, SchemaCommand};
use kontiki_state::catalog::{Catalog, CatalogVersion, Command, Reply};
use tokio::time::Instant;

/// The attempts to make one change.
pub(crate) struct Proposal<'a> {
    node: &'a Node,
    subject: &'a str,
    pub(crate) deadline: Instant,
    /// The catalog version from before the caller read the state for this attempt.
    seen: CatalogVersion,
    /// Whether an earlier attempt had an unknown outcome.
    pub(crate) maybe_applied: bool,
}

impl<'a> Proposal<'a> {
    /// Brings the node's copy of the catalog up to date.
    pub(crate) async fn begin(node: &'a Node, subject: &'a str) -> Result<Self, Error> {
        let deadline = node.default_deadline();
        node.ensure_current_catalog(deadline).await?;
        let seen = node.catalog.read(Catalog::version);
        Ok(Self { node, subject, deadline, seen, maybe_applied: false })
    }

    /// Proposes the change. Returns `None` if the state has changed; the node's copy of the catalog
    /// then has that change.
    pub(crate) async fn attempt(&mut self, change: Change) -> Result<Option<Reply>, Error> {
        let command = SchemaCommand { subject: self.subject.to_owned(), seen: self.seen, change };
        let command = Command::Schemas(Box::new(command));
        let proposed = self.node.propose_to_catalog(command, RetryPolicy::Always, self.deadline);
        let proposed = Box::pin(proposed).await;
        self.maybe_applied |= proposed.maybe_applied;
        let refusal = match proposed.outcome {
            Ok(reply) => return Ok(Some(reply)),
            Err(error) if error.code == Code::SUBJECT_CHANGED => error,
            Err(error) => return Err(self.failure(error)),
        };
        if Instant::now() >= self.deadline {
            return Err(self.failure(Error { kind: Kind::Unavailable, ..refusal }));
        }
        let caught_up = self.node.catalog_barrier(self.deadline).await;
        caught_up.map_err(|error| self.failure(error))?;
        self.seen = self.node.catalog.read(Catalog::version);
        Ok(None)
    }

    /// Keeps a transient error from claiming that the change was not applied, if it may have been.
    pub(crate) fn failure(&self, error: Error) -> Error {
        if self.maybe_applied && error.is_retryable() {
            return Error::outcome_unknown("the schema registry");
        }
        error
    }

    /// Waits until no node can serve the state from before the change.
    pub(crate) async fn finish(self) {
        self.node.sync_catalog_all().await;
    }
}
