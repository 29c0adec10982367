//! Delays the automatic creation of a topic after its creation with settings was refused.

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::{RetryPolicy, boxed};
use kontiki_state::catalog::{Command, validate_new};

use crate::Topics;

impl Topics {
    /// Keeps all nodes from creating `topic` automatically for a time. Call it before reporting the
    /// refusal, because the client may produce right afterwards.
    #[boxed]
    pub async fn delay_auto_creation(&self, topic: &str) -> Result<(), Error> {
        let node = &self.node;
        if validate_new(topic, None, node.feature_level()).is_err() {
            return Ok(());
        }
        let command = Command::DelayAutoCreation(topic.to_owned());
        let proposal =
            node.propose_to_catalog(command, RetryPolicy::Always, node.default_deadline());
        proposal.await.into_result()?;
        tracing::warn!(topic, "refused to create a topic; its automatic creation is delayed");
        Ok(())
    }

    /// Checks that `topic` may be created automatically.
    ///
    /// # Errors
    /// Its creation was refused recently, or the catalog is unavailable.
    #[boxed]
    pub async fn check_auto_creation(&self, topic: &str) -> Result<(), Error> {
        let node = &self.node;
        // Another node may have reported the refusal just now.
        node.catalog_barrier(node.default_deadline()).await?;
        let now_ms = node.time_ms();
        let delay_ms = node.catalog.read(|catalog| catalog.auto_creation_delay_ms(topic, now_ms));
        let Some(delay_ms) = delay_ms else { return Ok(()) };
        let detail = format!(
            "topic {topic} does not exist, and is not created automatically for another {} s, \
             because its creation with settings was refused: create it with valid settings",
            delay_ms.unsigned_abs().div_ceil(1_000)
        );
        Err(Error::new(Kind::NotFound, Code::UNKNOWN_TOPIC, detail))
    }
}
