//! Validates the writes to topics and queues that have the setting `schema_subject`.
//!
//! The node that receives a write validates it, synchronously, so writes keep their order. Callers
//! test the setting in the destination that they have already looked up, and come here only if it
//! is set.
//!
//! A change of the setting or of a subject is acknowledged only when every node has it or has lost
//! its catalog lease. A node without a lease therefore returns a retryable error instead of a
//! verdict. It cannot do so for a destination whose setting it has never seen.

use std::collections::BTreeMap;

use kontiki_base::Error;
use kontiki_base::validator::{BatchValidator, HeaderRef};
use kontiki_base::violation::violation;
use kontiki_records::Header;
use kontiki_storage::id::TopicId;

use crate::node::Node;

/// Validates the values of one request. It does no work before the first value.
pub struct Validation<'a> {
    node: &'a Node,
    /// `None` for a destination that was deleted, or no longer requires a subject.
    required: BTreeMap<TopicId, Option<Requirement>>,
    validator: Option<Box<dyn BatchValidator>>,
}

struct Requirement {
    /// The kind and name of the destination.
    destination: String,
    subject: String,
}

impl<'a> Validation<'a> {
    /// Begins the validation of a request.
    pub fn new(node: &'a Node) -> Self {
        Self { node, required: BTreeMap::new(), validator: None }
    }

    /// Gives the following values a new work budget, and yields if the earlier ones took much work.
    /// Call it between independent writes: gateways combine those, so no client can send fewer.
    pub async fn renew_budget(&mut self) {
        if self.validator.as_mut().is_some_and(|validator| validator.renew_budget()) {
            tokio::task::yield_now().await;
        }
    }

    /// Validates the value of the request's message `index` for all of its `destinations`.
    ///
    /// # Errors
    /// A [`violation`] for the first destination that refuses the value. A retryable error if this
    /// node's copy of the catalog may be stale.
    pub fn check(
        &mut self,
        destinations: &[TopicId],
        index: usize,
        value: &[u8],
        headers: &[Header],
    ) -> Result<(), Error> {
        let headers = headers.iter().map(|header| (&header.name[..], header.value.as_deref()));
        self.check_borrowed(destinations, index, value, headers)
    }

    /// Like [`check`](Self::check), for headers that are part of an encoded batch.
    pub fn check_borrowed<'h>(
        &mut self,
        destinations: &[TopicId],
        index: usize,
        value: &[u8],
        mut headers: impl Iterator<Item = HeaderRef<'h>>,
    ) -> Result<(), Error> {
        if destinations.is_empty() {
            return Ok(());
        }
        let Self { node, required, validator } = self;
        let validator = match validator {
            Some(validator) => validator,
            None => {
                // The settings and subjects are read after this check, so they are current.
                node.catalog.require_current()?;
                validator.insert(node.validator().ok_or_else(Error::stopping)?.batch())
            }
        };
        for topic in destinations {
            required.entry(*topic).or_insert_with(|| requirement(node, *topic));
        }
        let required = &*required;
        let mut all = destinations.iter().filter_map(|topic| required.get(topic)?.as_ref());
        let mut subjects = all.clone().map(|one| one.subject.as_str());
        let Some(mismatch) = validator.check(&mut subjects, value, &mut headers)? else {
            return Ok(());
        };
        node.schema_refusals.inc();
        let refusing = all.find(|one| one.subject == mismatch.subject);
        let destination = refusing.map_or("", |one| one.destination.as_str());
        node.refusal_log.warn(destination, &mismatch);
        Err(violation(index, destination, &mismatch))
    }
}

fn requirement(node: &Node, topic: TopicId) -> Option<Requirement> {
    node.catalog.read(|catalog| {
        let found = catalog.topic(topic).filter(|found| found.is_active())?;
        let subject = found.schema_subject()?.to_owned();
        let kind = match (&found.queue, found.overrides.event_store) {
            (Some(_), _) => "queue",
            (None, Some(true)) => "event store",
            (None, _) => "topic",
        };
        Some(Requirement { destination: format!("{kind} {:?}", found.name), subject })
    })
}
