//! Producers that are not restarted after a restore, which must therefore fence them.

use futures_util::future::select;
use kontiki_checks::history::kafka::OUTLIVING_PRODUCER;

use crate::clients::kafka::actor::{Actor, Environment};
use crate::clients::kafka::producer::{Producer, Variant};
use crate::clients::kafka::writer;

/// Initializes a producer of each variant before `backed_up` completes, and tries to write with
/// them once `restored` has completed.
///
/// # Panics
/// Panics if a node sends a malformed response.
pub async fn outlive_restore(
    environment: Environment,
    backed_up: impl Future<Output = ()>,
    restored: impl Future<Output = ()>,
) {
    let mut actor = Actor::root(environment);
    actor.id = OUTLIVING_PRODUCER;
    let mut producers = Vec::new();
    let initialize = async {
        for variant in [Variant::Explicit, Variant::Implicit] {
            let name = format!("outliving-{variant:?}");
            let mut producer = Producer::new(actor.fork(), name, variant);
            while producer.begin().await.is_err() {
                actor.pause(20..=150).await;
            }
            producers.push(producer);
        }
    };
    // A request that wrote to the new cluster before the restore would make it refuse the restore.
    drop(select(Box::pin(initialize), Box::pin(backed_up)).await);
    restored.await;
    for mut producer in producers {
        // The history has the outcome.
        let _ = Box::pin(writer::write(&mut producer)).await;
    }
}
