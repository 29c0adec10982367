//! Finds and creates event stores.

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::{PartitionLocation, boxed};
use kontiki_state::catalog::Catalog;
use kontiki_topics::NewTopic;

use crate::Events;

/// The store of requests that name none. It is created on first use.
pub const DEFAULT_STORE: &str = "_events";

/// The limit on a KurrentDB client's append if the store sets none. It is KurrentDB's on one event.
const KURRENT_BYTES_MAX: usize = 16 << 20;

/// Returns the topic of the store that a request names.
pub fn store_name(store: &str) -> &str {
    if store.is_empty() { DEFAULT_STORE } else { store }
}

/// The properties of a store that a request needs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Store {
    pub(crate) location: PartitionLocation,
    /// Maximum size of one append's records.
    pub(crate) bytes_max: usize,
    /// The same for an append of a KurrentDB client.
    pub(crate) kurrent_bytes_max: usize,
    /// Whether the store has the setting `schema_subject`.
    pub(crate) has_schema: bool,
}

impl Events {
    /// Creates a store, unless it exists.
    ///
    /// # Errors
    /// The name is invalid or belongs to another kind of topic, or the catalog is unavailable.
    #[boxed]
    pub async fn create_store(&self, store: &str) -> Result<(), Error> {
        let name = store_name(store);
        let create = NewTopic {
            topic: name.to_owned(),
            partitions: 1,
            settings: [("event_store".to_owned(), "true".to_owned())].into(),
            validate_only: false,
            if_not_exists: true,
            queue: None,
        };
        match self.topics.create_topic(create).await {
            Err(error) if error.kind != Kind::Exists => Err(error),
            Ok(_) | Err(_) => {
                self.node.catalog_barrier(self.node.default_deadline()).await?;
                self.node.catalog.read(|catalog| find(catalog, name)).map(drop)
            }
        }
    }

    /// Returns the partition of a store. Creates the default store if it does not exist.
    ///
    /// # Errors
    /// The store does not exist, or the topic is not a store.
    #[boxed]
    pub async fn locate(&self, store: &str) -> Result<PartitionLocation, Error> {
        Ok(self.store(store).await?.location)
    }

    pub(crate) async fn store(&self, store: &str) -> Result<Store, Error> {
        let name = store_name(store);
        let look_up = || self.node.catalog.look_up(|catalog| find(catalog, name));
        match look_up() {
            Err(error) if error.kind == Kind::NotFound && name == DEFAULT_STORE => {
                self.topics.check_auto_creation(name).await?;
                self.create_store(name).await?;
                look_up()
            }
            found => found,
        }
    }
}

fn find(catalog: &Catalog, name: &str) -> Result<Store, Error> {
    let topic = catalog.topic_named(name).ok_or_else(|| {
        let detail = format!(
            "event store {name:?} does not exist: create it with `kontiki event create-store`, or \
             correct the name"
        );
        Error::new(Kind::NotFound, Code::UNKNOWN_TOPIC, detail)
    })?;
    let settings = topic.settings();
    let Some(at) = topic.partitions.first().filter(|_| settings.event_store) else {
        let kind = if topic.queue.is_some() { "a queue" } else { "an ordinary topic" };
        let detail = format!(
            "{name:?} is {kind}, not an event store: use another store name or, if its data is not \
             needed, delete it and run `kontiki event create-store`"
        );
        return Err(Error::new(Kind::Invalid, Code::NOT_AN_EVENT_STORE, detail));
    };
    let location =
        PartitionLocation { topic: topic.topic, partition: at.partition, shard: at.shard };
    let has_schema = settings.schema_subject.is_some();
    let bytes_max = settings.message_bytes_max as usize;
    let is_set = topic.overrides.message_bytes_max.is_some();
    let kurrent_bytes_max = if is_set { bytes_max } else { KURRENT_BYTES_MAX };
    Ok(Store { location, bytes_max, kurrent_bytes_max, has_schema })
}
