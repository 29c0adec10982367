//! The simulation's workload of the schema registry, validation and tracking. It records a history
//! and leaves judging it to `kontiki-checks`. The caller supplies the clients, so this module does
//! not depend on turmoil.
//!
//! | module | contents |
//! |---|---|
//! | `actor` | the environment, random choices and history of each concurrent client |
//! | `topology` | creates the subjects and queues |
//! | `wire` | converts between the history and the client's types |
//! | `registry` | the clients that register, delete, import and read schemas |
//! | `messages` | the senders, the consumers and the final lookups |

mod actor;
mod messages;
mod registry;
mod topology;
mod wire;

use futures_util::FutureExt as _;
use futures_util::future::join_all;

pub use self::actor::Environment;
use self::actor::{Actor, Shared};
pub use self::topology::set_up;
use self::topology::{DEAD_LETTERS, QUEUE};

/// Runs all clients of the workload until they are stopped, then looks up every message. It needs
/// an earlier [`set_up`].
///
/// # Panics
/// Panics if the environment has no node.
pub async fn run(environment: Environment) {
    let shared = Shared::new(environment);
    let actor = |number| Actor::new(&shared, number);
    join_all([
        registry::write(actor(1)).boxed_local(),
        registry::write(actor(2)).boxed_local(),
        registry::read(actor(3)).boxed_local(),
        messages::send(actor(4)).boxed_local(),
        messages::send(actor(5)).boxed_local(),
        messages::consume(actor(6), QUEUE).boxed_local(),
        messages::consume(actor(7), QUEUE).boxed_local(),
        messages::consume(actor(8), DEAD_LETTERS).boxed_local(),
    ])
    .await;
    Box::pin(messages::find_all(actor(0))).await;
}
