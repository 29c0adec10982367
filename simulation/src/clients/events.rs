//! The simulation's workload of an event store, a feed and a read model. It records a history and
//! leaves judging it to `kontiki-checks`. The caller supplies the clients, so this module does not
//! depend on turmoil.
//!
//! | module | contents |
//! |---|---|
//! | `actor` | the environment, random choices and history of each concurrent client |
//! | `topology` | creates the store, the queues, the feed and the read model |
//! | `wire` | converts between the history and the client's types |
//! | `draft`, `writer` | build random appends, and send them alone or in units of work |
//! | `reader`, `subscriber`, `projector` | the clients that read the store |
//! | `finish` | the final read, after the faults have ended |

mod actor;
mod draft;
mod finish;
mod projector;
mod reader;
mod subscriber;
mod topology;
mod wire;
mod writer;

use futures_util::FutureExt as _;
use futures_util::future::{join_all, select};

use self::actor::Actor;
pub use self::actor::Environment;
use self::subscriber::Subscriber;
pub use self::topology::set_up;

/// Runs all clients of the workload until they are stopped, then records the final read. It needs
/// an earlier [`set_up`], and continues the history of an earlier run of the workload.
///
/// # Panics
/// Panics if the environment has no client.
pub async fn run(environment: Environment) {
    let mut root = Actor::root(environment);
    let workers = [
        writer::run(root.child(1)).boxed_local(),
        writer::run(root.child(2)).boxed_local(),
        writer::run(root.child(3)).boxed_local(),
        reader::run(root.child(4)).boxed_local(),
        reader::run_lookups(root.child(5)).boxed_local(),
    ];
    // These never end, because the final read waits for them to catch up.
    let subscribers = Subscriber::all();
    let mut followers = vec![
        projector::run(root.child(6)).boxed_local(),
        projector::run(root.child(7)).boxed_local(),
    ];
    for (number, subscriber) in (8..).zip(&subscribers) {
        followers.push(subscriber.run(root.child(number)).boxed_local());
    }
    let work = async {
        join_all(workers).await;
        Box::pin(finish::run(&root, &subscribers)).await;
    };
    select(work.boxed_local(), join_all(followers)).await;
}
