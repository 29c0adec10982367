//! What clients declare: virtual hosts, queues, streams, exchanges and bindings, with RabbitMQ's
//! rules and texts. Channels and the management API both come here.
//!
//! Names are those that a client uses, unless they are called native.
//!
//! | module | what it holds |
//! |---|---|
//! | `refusal` | reply codes and texts, also for the broker's errors |
//! | `hosts`, `host` | the open virtual hosts of a node, and one of them |
//! | `queue`, `declare`, `delete` | queues and streams |
//! | `exchange`, `binding` | exchanges and bindings |
//! | `tables`, `known`, `settings` | arguments: their form, their checks, their meaning |
//! | `policy`, `apply` | policies, and their way into settings |
//! | `upkeep` | what a crash leaves undone |

mod apply;
mod binding;
mod declare;
mod delete;
mod exchange;
mod host;
mod hosts;
mod known;
mod policy;
mod queue;
mod refusal;
mod settings;
mod tables;
mod upkeep;

pub use kontiki_broker::host::local;

pub use self::binding::{Binding, Destination};
pub use self::declare::{DeclareQueue, Declared};
pub use self::exchange::DeclareExchange;
pub use self::host::VirtualHost;
pub use self::hosts::{Hosts, is_remote_guest};
pub(crate) use self::known::age_ms;
pub use self::policy::{Effective, Policies, Policy};
pub use self::queue::{Queue, QueueType};
pub use self::refusal::Refusal;
pub use self::tables::{Arguments, arguments, table};
