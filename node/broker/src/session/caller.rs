//! Who calls: what they may do, and what is counted of it.

use std::sync::Arc;

use kontiki_access::{Client, Door, Kind, Right};
use kontiki_shards::{Error, Kind as ErrorKind, Seen};

use super::Protocol;
use super::audit::Call;
use crate::counts::{Counts, Verb};

/// An answer for each thing that a request was about.
pub(super) type Many<T> = Result<Vec<Result<T, Error>>, Error>;

/// The outcome of a request about many things is that of the first one that failed.
pub(super) fn first_failure<T>(results: &Many<T>) -> Option<&Error> {
    match results {
        Ok(each) => each.iter().find_map(|one| one.as_ref().err()),
        Err(error) => Some(error),
    }
}

/// See the module.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) counts: Arc<Counts>,
    pub(super) protocol: Protocol,
    pub(super) client: Client,
    pub(super) door: Door,
}

impl Caller {
    /// Counts an answered request that has no [`Call`], because it outlives the session's borrow.
    pub(super) fn count(&self, verb: Verb, failure: Option<&Error>) {
        debug_assert!(verb.changes().is_none(), "{verb:?} must end through its audited call");
        self.add_to_counts(verb, failure);
    }

    pub(super) fn add_to_counts(&self, verb: Verb, failure: Option<&Error>) {
        self.counts.add(self.protocol, verb, failure.map(|error| error.kind));
        if let Some(error) = failure.filter(|error| error.kind == ErrorKind::Internal) {
            let (protocol, verb, by) = (self.protocol.name(), verb.name(), self.client.principal());
            tracing::error!(protocol, verb, %by, %error, "a request failed");
        }
    }

    /// The same, on its way to the client.
    pub(super) fn done<T>(&self, verb: Verb, result: Result<T, Error>) -> Result<T, Error> {
        self.count(verb, result.as_ref().err());
        result
    }

    /// The same for one that is about many things.
    pub(super) fn all_done<T>(&self, verb: Verb, results: Many<T>) -> Many<T> {
        self.count(verb, first_failure(&results));
        results
    }

    /// A request begins: refused, and counted, where the client has made as many as it may, or may
    /// not do this with the thing of this name.
    pub(super) fn may(&self, verb: Verb, name: &str) -> Result<Call<'_>, Error> {
        self.may_with(verb, name, String::new)
    }

    /// The same for a change whose arguments belong in the audit log.
    pub(super) fn may_with(
        &self,
        verb: Verb,
        name: &str,
        detail: impl FnOnce() -> String,
    ) -> Result<Call<'_>, Error> {
        Call::new(self, verb, name, detail).admit(self.check(verb, name))
    }

    /// The checks of [`may`](Self::may) alone.
    pub(super) fn check(&self, verb: Verb, name: &str) -> Result<(), Error> {
        self.begin()?;
        self.permit(verb, name)
    }

    /// A request begins that names many things, or none.
    pub(super) fn begin(&self) -> Result<(), Error> {
        // A call is authenticated by its headers, and its messages may arrive any time later.
        if self.protocol == Protocol::Grpc && !self.client.is_current() {
            return Err(Error::rights_changed());
        }
        match self.protocol {
            Protocol::Grpc | Protocol::Http | Protocol::Sqs => {
                self.client.usage().map_or(Ok(()), |usage| usage.request())
            }
            // Its clients are told to pause: see `Session::pace`.
            Protocol::Kafka | Protocol::Amqp => Ok(()),
        }
    }

    /// Whether the client may do this with the thing of this name.
    pub(super) fn permit(&self, verb: Verb, name: &str) -> Result<(), Error> {
        match verb.needs() {
            Some((right, kind)) => self.permit_to(verb, right, kind, name),
            None => Ok(()),
        }
    }

    /// The same for another thing that a request touches.
    pub(super) fn permit_to(
        &self,
        verb: Verb,
        right: Right,
        kind: Kind,
        name: &str,
    ) -> Result<(), Error> {
        match verb.changes() {
            // Its call writes the refusal, with the object and the arguments.
            Some(_) => self.client.may(right, kind, name),
            None => self.authorize(verb.name(), right, kind, name),
        }
    }

    /// Checks a right, and audits a refusal.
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

    /// Whether the client may purge a queue. As in RabbitMQ, an AMQP client may if it may read: it
    /// could take all of the messages anyway.
    pub(super) fn may_purge(&self, queue: &str) -> Result<Call<'_>, Error> {
        if self.protocol == Protocol::Amqp && self.client.allowed(Right::Read, Kind::Queue, queue) {
            let admitted = self.begin().and_then(|()| self.client.require_current_rights());
            return Call::new(self, Verb::PurgeQueue, queue, String::new).admit(admitted);
        }
        self.may(Verb::PurgeQueue, queue)
    }

    /// Takes out of a request what the client may not ask for.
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

    /// The things of these kinds that the client may do something with.
    pub(super) fn seen(&self, right: Right, kinds: &'static [Kind]) -> Seen {
        if self.client.may_do_everything() {
            return Seen::all();
        }
        let client = self.client.clone();
        Seen::those(move |name| kinds.iter().any(|kind| client.allowed(right, *kind, name)))
    }
}

/// What was taken out of a request, with the reason; `None` in the places of what was left. Empty:
/// nothing was taken out.
pub(super) struct Sifted<T>(Vec<Option<(T, Error)>>);

impl<T> Sifted<T> {
    /// Whether there is nothing left to ask for, though there was something.
    pub(super) fn is_all(&self) -> bool {
        !self.0.is_empty() && self.0.iter().all(Option::is_some)
    }

    /// Puts refusals into their places among the answers.
    pub(super) fn merge<A>(self, answers: Vec<A>, refusal: impl Fn(T, Error) -> A) -> Vec<A> {
        if self.0.is_empty() {
            return answers;
        }
        let mut answers = answers.into_iter();
        let place = |taken: Option<(T, Error)>| match taken {
            Some((thing, error)) => refusal(thing, error),
            None => answers.next().expect("what was asked for has an answer"),
        };
        self.0.into_iter().map(place).collect()
    }
}
