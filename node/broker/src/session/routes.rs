//! Authorizes settings that make the cluster forward messages (routes), such as bindings and
//! dead-letter destinations.
//!
//! No client is involved when the cluster forwards a message, so permissions are checked when the
//! route is created. Its creator needs `write` on the destination, and must not be denied `read` on
//! the source. For an exchange, `write` on it suffices, whatever it is bound to. For a default
//! exchange, the queues that it reaches are checked instead.

use std::borrow::Cow;
use std::collections::BTreeSet;

use kontiki_access::{Kind, Pattern, Right};
use kontiki_base::dead_letter_targets::{DeadLetterRoute, TargetFinder};
use kontiki_base::{Code, Error, Kind as ErrorKind};
use kontiki_queues::exchanges::Publication;
use kontiki_queues::{QueueSettings, Redrive};
use kontiki_shards::{Node, boxed};
use kontiki_state::catalog::{Catalog, Parameter, host};
use serde_json::Value;

use super::caller::Caller;
use super::{Protocol, Session};
use crate::counters::Verb;

/// Key of the metadata entry in which the AMQP gateway stores the arguments of a queue or exchange
/// declaration.
pub(super) const DECLARATION_LABEL: &str = "amqp.declared";

/// The queue, topic or exchange to which messages are forwarded. Names include any virtual host
/// prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Destination<'a> {
    /// A queue.
    Queue(&'a str),
    /// A topic.
    Topic(&'a str),
    /// An exchange.
    Exchange {
        /// Exchange name.
        name: &'a str,
        /// The routing key to set on the messages; `None` keeps their own key.
        key: Option<&'a str>,
    },
}

impl<'a> Destination<'a> {
    pub(super) fn exchange(name: &'a str) -> Self {
        Self::Exchange { name, key: None }
    }

    pub(super) fn dead_letter(settings: &'a QueueSettings) -> Option<Self> {
        let key = settings.dead_letter_routing_key.as_deref();
        let exchange = settings.dead_letter_exchange.as_deref();
        let queue = settings.dead_letter.as_deref().map(Self::Queue);
        queue.or(exchange.map(|name| Self::Exchange { name, key }))
    }
}

/// The condition under which a permission check passes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Requirement {
    /// The action is allowed only if an access rule or a virtual host permission grants it.
    Granted,
    /// The action is allowed unless a rule denies it. Used where another permission of the client
    /// already implies it.
    NotDenied,
}

impl Caller {
    fn require(
        &self,
        verb: Verb,
        need: Requirement,
        right: Right,
        (kind, name): (Kind, &str),
    ) -> Result<(), Error> {
        if need == Requirement::NotDenied && !self.client.is_denied(right, kind, name) {
            return Ok(());
        }
        self.authorize_for(verb, right, kind, name)
    }

    /// Checks that the client may publish `messages` to a default exchange, where each routing key
    /// names a queue or stream. `host` is the AMQP virtual host, if any.
    pub(super) fn check_routing_keys(
        &self,
        node: &Node,
        host: Option<&str>,
        messages: &[Publication],
    ) -> Result<(), Error> {
        let client = &self.client;
        let reaches_all = client.may_do_everything()
            || host.is_some_and(|it| client.may_use_default_exchange(it));
        if reaches_all && !client.is_denied_any_by_policy(Right::Write, Kind::Queue, host) {
            return Ok(());
        }
        let need = if reaches_all { Requirement::NotDenied } else { Requirement::Granted };
        let keys =
            messages.iter().flat_map(|it| it.cc.iter().chain(&it.bcc).chain([&it.routing_key]));
        for key in keys {
            let mut name = host.map_or(Cow::from(key), |host| host::native(host, key));
            let kind = host.and_then(|_| resolve(node, &mut name)).unwrap_or(Kind::Queue);
            self.require(Verb::Publish, need, Right::Write, (kind, &name))?;
        }
        Ok(())
    }
}

/// Returns whether `name` is a queue or a topic; `None` if it does not exist.
pub(super) fn kind_of(node: &Node, name: &str) -> Option<Kind> {
    let is_queue = node.catalog.read(|it| it.topic_named(name).map(|topic| topic.queue.is_some()));
    is_queue.map(|is_queue| if is_queue { Kind::Queue } else { Kind::Topic })
}

/// Like [`kind_of`], for a result of [`host::native`]. Replaces it if a stream has another topic.
pub(super) fn resolve(node: &Node, name: &mut Cow<'_, str>) -> Option<Kind> {
    node.catalog.read(|catalog| {
        let topic = catalog.amqp_topic(name)?;
        if topic.name != *name {
            *name = Cow::Owned(topic.name.clone());
        }
        Some(if topic.queue.is_some() { Kind::Queue } else { Kind::Topic })
    })
}

impl Session {
    /// Checks that the client may make `source` forward messages to `destination`, for example as
    /// dead letters. Succeeds if `destination` is `None`.
    pub(super) fn check_route(
        &self,
        verb: Verb,
        source: (Kind, &str),
        destination: Option<Destination<'_>>,
    ) -> Result<(), Error> {
        let Some(destination) = destination else { return Ok(()) };
        self.caller.require(verb, Requirement::NotDenied, Right::Read, source)?;
        self.check_write(verb, Requirement::Granted, destination)
    }

    /// Checks that removing a binding of `source` cannot end deny rules that the client inherits.
    /// These deny `delete` on the exchanges of a route, and `read` and `alter` at its end.
    pub(super) fn check_unbind(&self, source: &str, kind: Kind, name: &str) -> Result<(), Error> {
        let client = self.client();
        if !client.is_denied(Right::Delete, Kind::Exchange, source) {
            return Ok(());
        }
        let route = if kind == Kind::Exchange {
            DeadLetterRoute::Exchange(name.to_owned(), None)
        } else {
            DeadLetterRoute::Queue(name.to_owned())
        };
        let is_protected = self.services.node.catalog.read(|catalog| {
            let ends = TargetFinder::default().find(catalog, &route);
            ends.into_iter().filter_map(|id| catalog.topic(id)).any(|end| {
                let kind = if end.queue.is_some() { Kind::Queue } else { Kind::Topic };
                [Right::Read, Right::Alter].iter().all(|it| client.is_denied(*it, kind, &end.name))
            })
        });
        if is_protected {
            return self.caller.authorize_for(Verb::Unbind, Right::Delete, Kind::Exchange, source);
        }
        Ok(())
    }

    /// Returns the queues to which a redrive without a target can move messages, and limits the
    /// redrive to the messages that were examined. `None` if there are too many to examine.
    #[boxed]
    pub async fn redrive_origins(
        &self,
        redrive: &mut Redrive,
    ) -> Result<Option<BTreeSet<String>>, Error> {
        self.caller.authorize_verb(Verb::Redrive, &redrive.queue)?;
        let found = self.services.queues.origins(redrive, Redrive::ORIGINS_MESSAGES_MAX).await?;
        let Some((origins, end)) = found else { return Ok(None) };
        redrive.before = Some(end.min(redrive.before.unwrap_or(u64::MAX)));
        Ok(Some(origins))
    }

    /// Checks that only AMQP clients and clients with all permissions set the metadata key
    /// [`DECLARATION_LABEL`]. Its value can name destinations for messages, and only the AMQP
    /// gateway checks the permissions on those.
    pub(super) fn check_labels<'a>(
        &self,
        mut labels: impl Iterator<Item = &'a str>,
    ) -> Result<(), Error> {
        let is_trusted =
            self.caller.protocol == Protocol::Amqp || self.client().may_do_everything();
        if is_trusted || !labels.any(|label| label == DECLARATION_LABEL) {
            return Ok(());
        }
        Err(self.denied(format_args!("set the label {DECLARATION_LABEL}: declare it over AMQP")))
    }

    /// Checks that the client may use the dead-letter and alternate exchanges that a policy names.
    /// As in RabbitMQ, no extra permission is needed, but a deny rule still applies.
    pub(super) fn check_policy_routes(&self, verb: Verb, policy: &Parameter) -> Result<(), Error> {
        if self.client().may_do_everything() {
            return Ok(());
        }
        let host = policy.key.host.as_str();
        let document: Value = serde_json::from_str(&policy.value).unwrap_or_default();
        let field = |key: &str| document["definition"][key].as_str();
        let key = field("dead-letter-routing-key").filter(|key| !key.is_empty());
        let routes = [
            (Kind::Queue, field("dead-letter-exchange"), key),
            // A queue may combine the policy's routing key with the default exchange as its
            // dead-letter exchange, so check that destination too.
            (Kind::Queue, key.map(|_| ""), key),
            (Kind::Exchange, field("alternate-exchange"), None),
        ];
        for (kind, exchange, key) in routes {
            let Some(exchange) = exchange else { continue };
            let name = &*host::native(host, exchange);
            self.check_write(verb, Requirement::NotDenied, Destination::Exchange { name, key })?;
            let pattern = Pattern::new(document["pattern"].as_str().unwrap_or_default())?;
            // Backtracking over all names could hold the catalog's lock for minutes, so such a
            // pattern is assumed to match.
            let is_exposed = |name: &str| {
                let (its_host, local) = host::split(name);
                its_host == host
                    && self.client().is_denied(Right::Read, kind, name)
                    && (pattern.needs_backtracking() || pattern.matches(local))
            };
            if let Some(source) = self.services.node.catalog.read(|it| find(it, kind, is_exposed)) {
                if !self.caller.may_see(kind, &source) {
                    return Err(self.denied(format_args!(
                        "read every {kind} that the policy matches: use a narrower pattern"
                    )));
                }
                self.caller.authorize_for(verb, Right::Read, kind, &source)?;
            }
        }
        Ok(())
    }

    /// Checks that the client may start or cancel a redrive. Every consumer may, but the role
    /// `reader` can change nothing in the console.
    pub(super) fn check_redrive_source(&self, verb: Verb, queue: &str) -> Result<(), Error> {
        if self.caller.protocol != Protocol::Http {
            return Ok(());
        }
        self.caller.authorize_for(verb, Right::Write, Kind::Queue, queue)
    }

    /// Checks that the client may write to the destinations of a redrive, and limits the redrive to
    /// the messages that were checked. Returning unchanged messages to their origins is allowed
    /// unless a rule denies writing to one of them.
    pub(super) async fn check_redrive(&self, redrive: &mut Redrive) -> Result<(), Error> {
        let (verb, client) = (Verb::Redrive, self.client());
        self.check_redrive_source(verb, &redrive.queue)?;
        if !redrive.target.is_empty() {
            return self.check_write(
                verb,
                Requirement::Granted,
                Destination::Queue(&redrive.target),
            );
        }
        let needs_grants = redrive.changes_messages()
            && !client.is_granted_all(Right::Write, Kind::Queue, host::DEFAULT);
        if redrive.dry_run
            || !needs_grants && !client.is_denied_any(Right::Write, Kind::Queue, None)
        {
            return Ok(());
        }
        if needs_grants && !client.is_granted_any(Right::Write, Kind::Queue) {
            return Err(self.denied(format_args!(
                "change headers in a redrive: that needs the write permission on its targets"
            )));
        }
        let Some(origins) = self.redrive_origins(redrive).await? else {
            return Err(self.denied(format_args!(
                "redrive more than {} messages to their original queues \
                 without the write permission on all queues: specify a target, or a lower maximum \
                 and no filter",
                Redrive::ORIGINS_MESSAGES_MAX
            )));
        };
        let need = if needs_grants { Requirement::Granted } else { Requirement::NotDenied };
        let check = |origin| self.check_write(verb, need, Destination::Queue(origin));
        origins.iter().map(String::as_str).try_for_each(check).map_err(|mut error| {
            self.caller.redact_text(&self.services.node, &mut error.detail);
            error
        })
    }

    fn check_write(
        &self,
        verb: Verb,
        need: Requirement,
        destination: Destination<'_>,
    ) -> Result<(), Error> {
        let require = |need, to: (Kind, &str)| self.caller.require(verb, need, Right::Write, to);
        let (host, key) = match destination {
            Destination::Queue(name) => return require(need, (Kind::Queue, name)),
            Destination::Topic(name) => return require(need, (Kind::Topic, name)),
            Destination::Exchange { name, key } => match host::of_default_exchange(name) {
                Some(host) => (host, key.filter(|key| !key.is_empty())),
                None => return require(need, (Kind::Exchange, name)),
            },
        };
        let is_permitted = self.client().may_use_default_exchange(&host);
        if is_permitted
            && !self.client().is_denied_any_by_policy(Right::Write, Kind::Queue, Some(&host))
        {
            return Ok(());
        }
        let need = if is_permitted { Requirement::NotDenied } else { need };
        if let Some(key) = key {
            let (mut name, topic) = (host::native(&host, key), self.stream_topic(&host, key));
            return match resolve(&self.services.node, &mut name) {
                Some(kind) => require(need, (kind, &*name)),
                // The destination does not exist yet. It may later be created as a queue or as a
                // stream, so check both. The name of that stream's topic depends on which other
                // topics exist by then.
                None => require(need, (Kind::Queue, &*name))
                    .and_then(|()| require(Requirement::NotDenied, (Kind::Topic, &*name)))
                    .and_then(|()| require(Requirement::NotDenied, (Kind::Topic, &*topic))),
            };
        }
        // Without a fixed routing key, messages can reach any queue or stream of the virtual host,
        // so check them all.
        let reaches_all = |kind| {
            !self.client().is_denied_any(Right::Write, kind, Some(&host))
                && (need == Requirement::NotDenied
                    || self.client().is_granted_all(Right::Write, kind, &host))
        };
        if reaches_all(Kind::Queue) && reaches_all(Kind::Topic) {
            return Ok(());
        }
        Err(self.denied(format_args!(
            "write to every queue and stream of virtual host {host:?}, which its default exchange \
             reaches: set a routing key, or name another exchange"
        )))
    }

    pub(super) fn denied(&self, action: std::fmt::Arguments<'_>) -> Error {
        let detail = format!("{} may not {action}", self.client().principal());
        Error::new(ErrorKind::Denied, Code::NOT_PERMITTED, detail)
    }
}

/// Returns the name of the first queue or exchange that satisfies `is_wanted`.
fn find(catalog: &Catalog, kind: Kind, is_wanted: impl Fn(&str) -> bool) -> Option<String> {
    let found = if kind == Kind::Queue {
        let queues = catalog.active_topics().filter(|topic| topic.queue.is_some());
        queues.map(|queue| &queue.name).find(|name| is_wanted(name))
    } else {
        catalog.routes().exchanges().map(|exchange| &exchange.name).find(|name| is_wanted(name))
    };
    found.cloned()
}
