//! Exchanges: declare, bind, publish.
//!
//! Exchanges and bindings are stored in the catalog. Each node compiles them as they change and
//! routes the messages published through it. A publish is confirmed once the message is stored in
//! every destination queue.
//!
//! * `admin`: create, delete, describe; `bindings`: bind, unbind, list
//! * `publish`: routes messages and sends them to their queues; `keys`: routing, CC and BCC keys
//! * `router`: adds the routing headers to a published message and finds its destinations
//! * `route`: default, built-in and declared exchanges; `streams`: topics as destinations
//! * `preview`, `trace`: the path that a message would take
//! * `publisher`: pipelines one client's publishes in order
//! * `subscribers`: SNS subscriptions that are blocked or have a dead-letter queue
//! * `compiled`: the routing table and the binding filters
//! * `check`: validates a binding before it is proposed

mod admin;
mod bindings;
mod check;
pub(crate) mod compiled;
mod errors;
pub(crate) mod keys;
mod preview;
mod publish;
mod publisher;
mod route;
mod router;
mod streams;
mod subscribers;
mod trace;

pub use kontiki_state::catalog::{
    AlterExchange, Argument, BUILT_IN_EXCHANGES, Bind, BindingId, CreateExchange, Exchange,
    ExchangeKind, Labels, sns,
};
pub use kontiki_state::filter::{FilterText, Language, PatternSyntax};

pub use self::admin::Description;
pub use self::bindings::{BindingInfo, BindingQuery, BindingSpec, BindingTarget};
pub use self::check::check as check_binding;
pub use self::publish::{Publication, Publish, PublishOutcome};
pub use self::publisher::Publisher;
pub use self::router::PublishRouter;
pub use self::streams::stream_outcomes;
pub use self::subscribers::{SUBSCRIBER_HEADER, Subscriber};
pub use self::trace::{Hop, RouteTrace};
pub use crate::writing::attempt::PublishAttempt;
