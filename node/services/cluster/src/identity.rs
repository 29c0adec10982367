//! The node and cluster ids of a data directory. They are stored in their own synced row, because a
//! node needs them before it has a catalog.

use std::collections::BTreeMap;

use kontiki_state::catalog::{DiskId, FeatureLevel};
use kontiki_storage::id::NodeId;
use kontiki_storage::{Engine, Family, View, WriteBatch, key};
use minicbor::{Decode, Encode};

/// The version of the identity row's encoding.
const VERSION: u8 = 1;

/// The node and cluster that a data directory belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Identity {
    #[n(0)]
    node: u32,
    /// A random id, generated with the data directory. A new id shows that the node lost its data.
    #[n(1)]
    pub disk: DiskId,
    /// The cluster, once the node belongs to one.
    #[n(2)]
    pub membership: Option<Membership>,
    /// The version of the data directory's format: the cluster's feature level, so that releases
    /// that are too old reject the directory. Before that, it is the key layout's version.
    #[n(3)]
    format: u32,
    /// The id of the cluster that this node has started to bootstrap. The node may resume that
    /// bootstrap, but no other.
    #[n(4)]
    pub(crate) bootstrapping: Option<String>,
}

/// The cluster that a node belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Membership {
    /// The cluster id.
    #[n(0)]
    pub cluster_id: String,
    /// Peer addresses from the newest catalog that this node has seen. Used while the node has no
    /// catalog.
    #[n(1)]
    pub members: BTreeMap<u32, String>,
    /// The ids of the nodes that bootstrap the catalog's Raft group. Empty if this node joined
    /// later.
    #[n(2)]
    pub bootstrap_nodes: Vec<u32>,
    /// The id of the catalog replica that this node has or is about to create. It is stored before
    /// the previous replica is dropped, so that a crash cannot cause an id to be reused.
    #[n(3)]
    pub catalog_replica: u64,
    /// The newest catalog version that made this node create or drop a replica. Older versions must
    /// be ignored, because they may list replicas that no longer exist.
    #[n(4)]
    pub acted_at: u64,
    /// The id of the catalog replica that this node dropped last, among those assigned to it. It
    /// must not be recreated, even if the catalog still lists it.
    #[n(5)]
    pub dropped_replica: Option<u64>,
}

/// The reason why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The directory belongs to another node.
    #[error(
        "the data directory belongs to node {found}, but this is node {configured}: correct \
         node.id, or use an empty directory"
    )]
    OtherNode {
        /// The node id stored in the directory.
        found: NodeId,
        /// The node id in the configuration.
        configured: NodeId,
    },
    /// The directory was written by a release with a different key layout.
    #[error(
        "the data directory has key layout {found}, but this release supports only layout \
         {supported}"
    )]
    Layout {
        /// The key layout version found in the data directory.
        found: u32,
        /// The key layout version that this release supports.
        supported: u8,
    },
    /// The directory was written by a newer release.
    #[error(
        "the data directory is at feature level {0}, and this release supports levels up to \
         {newest}: run a newer release. The data is intact",
        newest = FeatureLevel::NEWEST
    )]
    FeatureLevel(FeatureLevel),
    /// The directory cannot be read or written.
    #[error(transparent)]
    Storage(#[from] kontiki_storage::Error),
}

impl Identity {
    /// Reads the identity of a data directory, or creates and syncs a new one.
    ///
    /// # Errors
    /// The directory belongs to another node or release, or cannot be read or written.
    pub async fn open(
        engine: &dyn Engine,
        node: NodeId,
        disk: impl FnOnce() -> [u8; 16],
    ) -> Result<Self, IdentityError> {
        let Some(identity) = Self::read(engine)? else {
            let identity = Self::new(node, disk());
            identity.store(engine).await?;
            return Ok(identity);
        };
        if identity.node != node.0 {
            let found = NodeId(identity.node);
            return Err(IdentityError::OtherNode { found, configured: node });
        }
        Ok(identity)
    }

    /// Reads the identity of a data directory; `None` if it has none yet.
    ///
    /// # Errors
    /// The directory belongs to another release, or cannot be read.
    pub fn read(view: &dyn View) -> Result<Option<Self>, IdentityError> {
        let Some(row) = view.get(Family::State, &key::identity())? else { return Ok(None) };
        let identity = match row.split_first() {
            Some((&VERSION, body)) => minicbor::decode::<Self>(body).ok(),
            Some(_) | None => None,
        };
        let Some(identity) = identity else {
            let reason = format!("failed to decode {} bytes", row.len());
            return Err(kontiki_storage::Error::corrupt("the identity row", reason).into());
        };
        let level = FeatureLevel(identity.format);
        if level > FeatureLevel::NEWEST {
            return Err(IdentityError::FeatureLevel(level));
        }
        if !level.is_in_directory_format() && identity.format != u32::from(key::VERSION) {
            let (found, supported) = (identity.format, key::VERSION);
            return Err(IdentityError::Layout { found, supported });
        }
        Ok(Some(identity))
    }

    /// Returns the identity for an empty data directory.
    pub(super) fn new(node: NodeId, disk: [u8; 16]) -> Self {
        let disk = DiskId(disk);
        Self {
            node: node.0,
            disk,
            membership: None,
            format: key::VERSION.into(),
            bootstrapping: None,
        }
    }

    /// Whether the cluster has reached the floor.
    pub(super) fn is_at_floor(&self) -> bool {
        FeatureLevel(self.format) >= FeatureLevel::FLOOR
    }

    /// Raises the data directory's format version to the cluster's feature level. Returns whether
    /// it changed.
    pub(super) fn raise_format(&mut self, level: FeatureLevel) -> bool {
        let is_higher = level.0 > self.format;
        if is_higher {
            self.format = level.0;
        }
        is_higher
    }

    /// Writes the identity and syncs it to disk.
    pub(super) async fn store(&self, engine: &dyn Engine) -> Result<(), kontiki_storage::Error> {
        let mut row = vec![VERSION];
        minicbor::encode(self, &mut row).expect("writing to a Vec cannot fail");
        let mut rows = WriteBatch::new();
        rows.put(Family::State, key::identity(), row);
        engine.write(rows)?;
        engine.sync().await.map(|_| ())
    }
}
