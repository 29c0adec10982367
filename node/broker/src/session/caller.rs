//! Authorization, rate limiting and counting of one client's requests.

use std::sync::Arc;

use kontiki_access::{Authenticator, Client, Kind, Right};
use kontiki_base::{Error, Kind as ErrorKind, NameFilter};
use kontiki_shards::CatalogCopy;

use super::Protocol;
use super::audit::Call;
use crate::counters::{RequestCounters, Verb};

/// A result for each item of a request, or an error for the whole request.
pub(super) type ItemResults<T> = Result<Vec<Result<T, Error>>, Error>;

/// Returns the error of the whole request or else of its first failed item. Metrics use it as the
/// request's outcome.
pub(super) fn first_failure<T>(results: &ItemResults<T>) -> Option<&Error> {
    match results {
        Ok(each) => each.iter().find_map(|item| item.as_ref().err()),
        Err(error) => Some(error),
    }
}

/// The client of a session, with the state needed to authorize, count and audit its requests.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) counters: Arc<RequestCounters>,
    pub(super) protocol: Protocol,
    pub(super) client: Client,
    pub(super) auth: Authenticator,
    pub(super) catalog: Arc<CatalogCopy>,
}

impl Caller {
    /// Counts a completed request in the metrics. Use it for requests that cannot hold a [`Call`],
    /// because that would borrow their session for too long.
    pub(super) fn count(&self, verb: Verb, failure: Option<&Error>) {
        // `make test` has no debug assertions.
        if cfg!(any(test, debug_assertions)) {
            assert!(verb.changed_kind().is_none(), "{verb:?} must end through its audited call");
        }
        self.record_outcome(verb, failure);
    }

    pub(super) fn record_outcome(&self, verb: Verb, failure: Option<&Error>) {
        self.counters.add(self.protocol, verb, failure.map(|error| error.kind));
        if let Some(error) = failure.filter(|error| error.kind == ErrorKind::Internal) {
            let (protocol, verb, principal) =
                (self.protocol.name(), verb.name(), self.client.principal());
            tracing::error!(protocol, verb, %principal, %error, "request failed");
        }
    }

    /// Counts a completed request, and returns `result` unchanged.
    pub(super) fn finish<T>(&self, verb: Verb, result: Result<T, Error>) -> Result<T, Error> {
        self.count(verb, result.as_ref().err());
        result
    }

    /// Counts a completed batch request in the metrics, as failed if any item failed. Returns
    /// `results` unchanged.
    pub(super) fn finish_all<T>(&self, verb: Verb, results: ItemResults<T>) -> ItemResults<T> {
        self.count(verb, first_failure(&results));
        results
    }

    /// Starts a call on the object `name`. Rejects and counts the call if the client exceeds its
    /// rate limit or lacks the permission that `verb` requires.
    pub(super) fn start(&self, verb: Verb, name: &str) -> Result<Call<'_>, Error> {
        self.start_with(verb, name, String::new)
    }

    /// Like [`start`](Self::start), for a change whose arguments are written to the audit log.
    pub(super) fn start_with(
        &self,
        verb: Verb,
        name: &str,
        detail: impl FnOnce() -> String,
    ) -> Result<Call<'_>, Error> {
        Call::new(self, verb, name, detail).ensure(self.check(verb, name))
    }

    /// Like [`start_with`](Self::start_with), for a request that reads or changes settings. Kafka's
    /// ACLs have separate operations for those.
    pub(super) fn start_on_configs(
        &self,
        verb: Verb,
        name: &str,
        detail: impl FnOnce() -> String,
    ) -> Result<Call<'_>, Error> {
        let (right, kind) = verb.permission().expect("requests for settings need a permission");
        let checked =
            self.admit_for(verb).and_then(|()| self.client.may_on_configs(right, kind, name));
        let is_denied = checked.as_ref().is_err_and(|error| error.kind == ErrorKind::Denied);
        // The call itself audits a denied change.
        if is_denied && verb.changed_kind().is_none() {
            self.audit_denial(verb.name(), kind.name(), name);
        }
        Call::new(self, verb, name, detail).ensure(checked)
    }

    /// Checks the login, rate limit and permission for a request, without creating a [`Call`].
    pub(super) fn check(&self, verb: Verb, name: &str) -> Result<(), Error> {
        self.admit_for(verb)?;
        self.authorize_verb(verb, name)
    }

    fn admit_for(&self, verb: Verb) -> Result<(), Error> {
        if !verb.works_below_floor() {
            self.catalog.require_floor()?;
        }
        if verb.needs_data() { self.admit() } else { self.admit_client() }
    }

    /// Like [`admit_client`](Self::admit_client), for a request that needs the cluster's data.
    pub(super) fn admit(&self) -> Result<(), Error> {
        self.admit_client()?;
        self.catalog.require_restored()
    }

    /// Checks that the client's login is still valid and that it is within its rate limit. Does not
    /// check permissions.
    pub(super) fn admit_client(&self) -> Result<(), Error> {
        // A gRPC call is authenticated when it starts, but its requests may arrive much later.
        // Check that the login is still valid.
        if matches!(self.protocol, Protocol::Grpc | Protocol::Kurrent) && !self.client.is_current()
        {
            return Err(Error::permissions_changed());
        }
        match self.protocol {
            Protocol::Grpc
            | Protocol::Http
            | Protocol::Sqs
            | Protocol::Kurrent
            | Protocol::Registry => self.client.usage().map_or(Ok(()), |usage| usage.request()),
            // Kafka and AMQP clients that exceed their rate limit are delayed instead of rejected:
            // see `Session::throttle_delay`.
            Protocol::Kafka | Protocol::Amqp => Ok(()),
        }
    }

    /// Checks that the client has the permission that the request type `verb` requires on the
    /// object `name`.
    pub(super) fn authorize_verb(&self, verb: Verb, name: &str) -> Result<(), Error> {
        match verb.permission() {
            // A Kafka client uses this verb only to delete offsets, which Kafka permits to those
            // who may delete the group.
            Some((right, kind))
                if verb == Verb::ResetOffsets
                    && self.protocol == Protocol::Kafka
                    && self.client.allowed(Right::Delete, kind, name)
                    && !self.client.is_denied(right, kind, name) =>
            {
                self.authorize_for(verb, Right::Delete, kind, name)
            }
            Some((right, kind)) => self.authorize_for(verb, right, kind, name),
            None => Ok(()),
        }
    }

    /// Checks that the client has `right` on the named resource, on behalf of a request of type
    /// `verb`.
    pub(super) fn authorize_for(
        &self,
        verb: Verb,
        right: Right,
        kind: Kind,
        name: &str,
    ) -> Result<(), Error> {
        match verb.changed_kind() {
            // A denied change is not audited here: its `Call` does that later, and includes the
            // request's arguments.
            Some(_) => self.client.may(right, kind, name),
            None => self.authorize(verb.name(), right, kind, name),
        }
    }

    /// Checks a permission, and writes to the audit log if it is denied.
    pub(super) fn authorize(
        &self,
        verb: &str,
        right: Right,
        kind: Kind,
        name: &str,
    ) -> Result<(), Error> {
        self.client.may(right, kind, name).inspect_err(|error| {
            if error.kind == ErrorKind::Denied {
                self.audit_denial(verb, kind.name(), name);
            }
        })
    }

    /// Starts a purge call. As in RabbitMQ, read permission is enough for an AMQP client: it could
    /// consume all of the messages anyway.
    pub(super) fn start_purge(&self, queue: &str) -> Result<Call<'_>, Error> {
        if self.protocol == Protocol::Amqp
            && self.client.allowed(Right::Read, Kind::Queue, queue)
            && !self.client.is_denied_by_policy(Right::Delete, Kind::Queue, queue)
        {
            let admitted = self.admit().and_then(|()| self.client.require_current_rights());
            return Call::new(self, Verb::PurgeQueue, queue, String::new).ensure(admitted);
        }
        self.start(Verb::PurgeQueue, queue)
    }

    /// Removes from `items` those that the client is not permitted to access, and returns them with
    /// their errors.
    pub(super) fn take_denied<T>(
        &self,
        verb: Verb,
        items: &mut Vec<T>,
        name: impl Fn(&T) -> &str,
    ) -> DeniedItems<T> {
        let is_denied = |item: &T| {
            let required = verb.permission();
            required.is_some_and(|(right, kind)| !self.client.allowed(right, kind, name(item)))
        };
        let is_permitted = self.client.may_do_everything() || !items.iter().any(is_denied);
        if is_permitted && self.client.require_current_rights().is_ok() {
            return DeniedItems(Vec::new());
        }
        let all = std::mem::take(items);
        let classify = |item: T| match self.authorize_verb(verb, name(&item)) {
            Ok(()) => {
                items.push(item);
                None
            }
            Err(error) => Some((item, error)),
        };
        DeniedItems(all.into_iter().map(classify).collect())
    }

    /// Returns a filter that accepts a name if the client has `right` on a resource of that name,
    /// of any of these kinds.
    pub(super) fn visible(&self, right: Right, kinds: &'static [Kind]) -> NameFilter {
        if self.client.may_do_everything() {
            return NameFilter::all();
        }
        let client = self.client.clone();
        NameFilter::matching(move |name| {
            kinds.iter().any(|kind| client.allowed(right, *kind, name))
        })
    }
}

/// For each item of a request, in order: the item and its error if permission was denied, otherwise
/// `None`. Empty if all items are allowed.
pub(super) struct DeniedItems<T>(Vec<Option<(T, Error)>>);

impl<T> DeniedItems<T> {
    /// Whether the request had items and all of them were denied.
    pub(super) fn covers_all(&self) -> bool {
        !self.0.is_empty() && self.0.iter().all(Option::is_some)
    }

    /// Merges the results of the denied and the allowed items, in request order.
    pub(super) fn merge<A>(self, results: Vec<A>, on_denied: impl Fn(T, Error) -> A) -> Vec<A> {
        if self.0.is_empty() {
            return results;
        }
        let mut results = results.into_iter();
        let to_result = |denied: Option<(T, Error)>| match denied {
            Some((item, error)) => on_denied(item, error),
            None => results.next().expect("each allowed item has a result"),
        };
        self.0.into_iter().map(to_result).collect()
    }
}
