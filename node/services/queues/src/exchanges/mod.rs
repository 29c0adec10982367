//! Exchanges: declare, bind, publish.
//!
//! What is declared and bound is in the catalog, on every node. Each node compiles it for itself
//! (`compiled`), as it changes, and routes what is published through it; a message is stored in
//! every queue that it is led to, and answered for then.
//!
//! * `admin`: create, delete, look at; `bindings`: bind, unbind, list
//! * `publish`: route messages and send them to their queues; `keys`: the keys that count
//! * `route`: default, built-in and declared exchanges; `streams`: topics as destinations
//! * `publisher`: many such calls, in their order
//! * `compiled`: the table, and the filters of bindings beside it
//! * `check`: what can't be compiled is refused before it is asked for

mod admin;
mod bindings;
mod check;
pub(crate) mod compiled;
pub(crate) mod keys;
mod publish;
mod publisher;
mod route;
mod streams;
mod unknown;

pub use kontiki_state::catalog::{
    AlterExchange, Argument, BUILT_IN_EXCHANGES, Bind, BindingId, CreateExchange, Exchange,
    ExchangeKind, Labels, sns,
};
pub use kontiki_state::filter::{FilterText, Language, PatternSyntax};

pub use self::admin::Description;
pub use self::bindings::{Bound, Ends, Listed, To};
pub use self::publish::{Publication, Publish, Published};
pub use self::publisher::Publisher;
