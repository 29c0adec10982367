//! Authorization, rate limiting and counting of one client's requests.

use std::sync::Arc;

use kontiki_access::{Client, Door, Kind, Right};
use kontiki_shards::{Error, Kind as ErrorKind, Seen};

use super::Protocol;
use super::audit::Call;
use crate::counts::{Counts, Verb};

/// A result for each item of a request, or an error for the whole request.
pub(super) type Many<T> = Result<Vec<Result<T, Error>>, Error>;

/// Returns the first error, which counts as the outcome of a request with several items.
pub(super) fn first_failure<T>(results: &Many<T>) -> Option<&Error> {
    match results {
        Ok(each) => each.iter().find_map(|one| one.as_ref().err()),
        Err(error) => Some(error),
    }
}

/// The client of a session, with the state needed to authorize, count and audit its requests.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) counts: Arc<Counts>,
    pub(super) protocol: Protocol,
    pub(super) client: Client,
    pub(super) door: Door,
}

impl Caller {
    /// Counts a completed request that has no [`Call`], because it outlives the session's borrow.
    pub(super) fn count(&self, verb: Verb, failure: Option<&Error>) {
        debug_assert!(verb.changes().is_none(), "{verb:?} must end through its audited call");
        self.add_to_counts(verb, failure);
    }

    pub(super) fn add_to_counts(&self, verb: Verb, failure: Option<&Error>) {
        self.counts.add(self.protocol, verb, failure.map(|error| error.kind));
        if let Some(error) = failure.filter(|error| error.kind == ErrorKind::Internal) {
            let (protocol, verb, by) = (self.protocol.name(), verb.name(), self.client.principal());
            tracing::error!(protocol, verb, %by, %error, "request failed");
        }
    }

    /// Counts a completed request, and returns `result` unchanged.
    pub(super) fn done<T>(&self, verb: Verb, result: Result<T, Error>) -> Result<T, Error> {
        self.count(verb, result.as_ref().err());
        result
    }

    /// Counts a completed request with several items, and returns `results` unchanged.
    pub(super) fn all_done<T>(&self, verb: Verb, results: Many<T>) -> Many<T> {
        self.count(verb, first_failure(&results));
        results
    }

    /// Starts a call on the object `name`. Rejects and counts the call if the client exceeds its
    /// rate limit or lacks the permission that `verb` requires.
    pub(super) fn may(&self, verb: Verb, name: &str) -> Result<Call<'_>, Error> {
        self.may_with(verb, name, String::new)
    }

    /// Like [`may`](Self::may), for a change whose arguments belong in the audit log.
    pub(super) fn may_with(
        &self,
        verb: Verb,
        name: &str,
        detail: impl FnOnce() -> String,
    ) -> Result<Call<'_>, Error> {
        Call::new(self, verb, name, detail).admit(self.check(verb, name))
    }

    /// Runs the checks of [`may`](Self::may) without creating a [`Call`].
    pub(super) fn check(&self, verb: Verb, name: &str) -> Result<(), Error> {
        self.begin()?;
        self.permit(verb, name)
    }

    /// Admits a request without checking permissions: applies the login check and the rate limit.
    pub(super) fn begin(&self) -> Result<(), Error> {
        // A gRPC call is authenticated by its headers, but its messages may arrive much later.
        if self.protocol == Protocol::Grpc && !self.client.is_current() {
            return Err(Error::rights_changed());
        }
        match self.protocol {
            Protocol::Grpc | Protocol::Http | Protocol::Sqs => {
                self.client.usage().map_or(Ok(()), |usage| usage.request())
            }
            // These clients are throttled instead of rejected: see `Session::pace`.
            Protocol::Kafka | Protocol::Amqp => Ok(()),
        }
    }

    /// Checks the permission that `verb` requires on the object `name`.
    pub(super) fn permit(&self, verb: Verb, name: &str) -> Result<(), Error> {
        match verb.needs() {
            Some((right, kind)) => self.permit_to(verb, right, kind, name),
            None => Ok(()),
        }
    }

    /// Checks a specific permission on an object that a request touches.
    pub(super) fn permit_to(
        &self,
        verb: Verb,
        right: Right,
        kind: Kind,
        name: &str,
    ) -> Result<(), Error> {
        match verb.changes() {
            // The `Call` audits the denial, with the object and the arguments.
            Some(_) => self.client.may(right, kind, name),
            None => self.authorize(verb.name(), right, kind, name),
        }
    }

    /// Checks a permission, and audits a denial.
    pub(super) fn authorize(
        &self,
        verb: &str,
        right: Right,
        kind: Kind,
        name: &str,
    ) -> Result<(), Error> {
        self.client.may(right, kind, name).inspect_err(|error| {
            if error.kind == ErrorKind::Denied {
                self.audit_refusal(verb, kind.name(), name);
            }
        })
    }

    /// Starts a purge call. As in RabbitMQ, read permission is enough for an AMQP client: it could
    /// consume all of the messages anyway.
    pub(super) fn may_purge(&self, queue: &str) -> Result<Call<'_>, Error> {
        if self.protocol == Protocol::Amqp && self.client.allowed(Right::Read, Kind::Queue, queue) {
            let admitted = self.begin().and_then(|()| self.client.require_current_rights());
            return Call::new(self, Verb::PurgeQueue, queue, String::new).admit(admitted);
        }
        self.may(Verb::PurgeQueue, queue)
    }

    /// Removes the items that the client lacks permission for from a request, and returns them.
    pub(super) fn sift<T>(
        &self,
        verb: Verb,
        asked: &mut Vec<T>,
        name: impl Fn(&T) -> &str,
    ) -> Sifted<T> {
        let refused = |one: &T| {
            let needs = verb.needs();
            needs.is_some_and(|(right, kind)| !self.client.allowed(right, kind, name(one)))
        };
        let is_permitted = self.client.may_do_everything() || !asked.iter().any(refused);
        if is_permitted && self.client.require_current_rights().is_ok() {
            return Sifted(Vec::new());
        }
        let all = std::mem::take(asked);
        let sift = |one: T| match self.permit(verb, name(&one)) {
            Ok(()) => {
                asked.push(one);
                None
            }
            Err(error) => Some((one, error)),
        };
        Sifted(all.into_iter().map(sift).collect())
    }

    /// Returns a name filter for the objects of these kinds on which the client has `right`.
    pub(super) fn seen(&self, right: Right, kinds: &'static [Kind]) -> Seen {
        if self.client.may_do_everything() {
            return Seen::all();
        }
        let client = self.client.clone();
        Seen::those(move |name| kinds.iter().any(|kind| client.allowed(right, *kind, name)))
    }
}

/// The denied items of a request with their errors, in request order; `None` marks an allowed item.
/// Empty if no item was denied.
pub(super) struct Sifted<T>(Vec<Option<(T, Error)>>);

impl<T> Sifted<T> {
    /// Whether the request had items and all of them were denied.
    pub(super) fn is_all(&self) -> bool {
        !self.0.is_empty() && self.0.iter().all(Option::is_some)
    }

    /// Merges the results of the denied and the allowed items, in request order.
    pub(super) fn merge<A>(self, answers: Vec<A>, refusal: impl Fn(T, Error) -> A) -> Vec<A> {
        if self.0.is_empty() {
            return answers;
        }
        let mut answers = answers.into_iter();
        let place = |taken: Option<(T, Error)>| match taken {
            Some((thing, error)) => refusal(thing, error),
            None => answers.next().expect("each allowed item has a result"),
        };
        self.0.into_iter().map(place).collect()
    }
}
