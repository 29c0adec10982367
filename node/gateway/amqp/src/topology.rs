//! Virtual hosts, queues, streams, exchanges and bindings, with RabbitMQ's rules and reply texts.
//! Used by both channels and the management API.
//!
//! In this module, a plain "name" is an AMQP name, local to a virtual host. A "native name" is the
//! cluster-wide name that the broker uses.
//!
//! | module | contents |
//! |---|---|
//! | `error` | reply codes and texts, and the mapping of broker errors |
//! | `hosts`, `host` | connections per virtual host; a client's handle to one |
//! | `queue`, `declare`, `delete` | queues and streams |
//! | `exchange`, `binding` | exchanges and bindings |
//! | `tables`, `validation`, `settings` | arguments: JSON form, validation, mapping to settings |
//! | `policy`, `apply` | policies, and applying them to settings |
//! | `adoption`, `file` | declarations of queues that other protocols or `kontiki apply` create |
//! | `maintenance` | background cleanup after crashes |

mod adoption;
mod apply;
mod binding;
mod declare;
mod delete;
mod error;
mod exchange;
mod file;
mod host;
mod hosts;
mod maintenance;
mod owner;
mod policy;
mod queue;
mod settings;
mod tables;
mod validation;

pub use kontiki_broker::host::local;

pub use self::adoption::with_policy;
pub use self::binding::{Binding, Destination};
pub use self::declare::{DeclareQueue, DeclaredQueue};
pub use self::error::AmqpError;
pub use self::exchange::DeclareExchange;
pub use self::file::{DeclaredSettings, declared_settings, file_declaration, with_policy_route};
pub use self::host::VirtualHost;
pub use self::hosts::{Hosts, is_remote_guest};
pub use self::policy::{EffectivePolicy, Policies, Policy};
pub use self::queue::{Queue, QueueType};
pub use self::settings::{normalize_stream, stream_settings};
pub(crate) use self::tables::binary_values;
pub use self::tables::{Arguments, arguments, table};
pub(crate) use self::validation::age_ms;
