//! Records the cluster's feature level (the version that enables new behavior) in the data
//! directory, so that a release too old for that level cannot start.

use crate::Cluster;

impl Cluster {
    /// Returns whether the level is recorded.
    pub(super) async fn record_feature_level(&self) -> bool {
        let mut identity = self.identity();
        if identity.raise_format(self.0.shards.feature_level())
            && let Err(error) = self.store_identity(identity).await
        {
            tracing::warn!(%error, "failed to record the feature level; retrying");
            return false;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use kontiki_state::catalog::FeatureLevel;
    use kontiki_storage::id::NodeId;
    use kontiki_storage::memory::{Disk, MemoryEngine};
    use kontiki_storage::{Family, View, key};

    use crate::{Identity, IdentityError};

    #[tokio::test]
    async fn releases_reject_a_directory_with_an_unknown_feature_level() {
        let engine = MemoryEngine::open(&Disk::new());
        let open = || Identity::open(engine.as_ref(), NodeId(1), || [0; 16]);
        let row = || engine.get(Family::State, &key::identity()).unwrap();
        let mut identity = open().await.unwrap();
        let released = row();
        assert!(!identity.is_at_floor());

        assert!(identity.raise_format(FeatureLevel::NEWEST));
        identity.store(engine.as_ref()).await.unwrap();
        assert_ne!(row(), released);
        assert!(identity.is_at_floor() && !identity.raise_format(FeatureLevel::FLOOR));
        assert_eq!(open().await.unwrap(), identity);

        assert!(identity.raise_format(FeatureLevel(FeatureLevel::NEWEST.0 + 1)));
        identity.store(engine.as_ref()).await.unwrap();
        assert!(matches!(open().await, Err(IdentityError::FeatureLevel(_))));
    }
}
