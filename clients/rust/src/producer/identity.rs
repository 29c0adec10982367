//! The producer id and its latest epoch. Each partition switches to a new epoch only when it needs
//! one, because nodes compare epochs per partition.

use kontiki_proto::v1;
use tokio::sync::Mutex;

use crate::{Client, Error};

/// The id and latest epoch of an idempotent producer.
#[derive(Debug)]
pub(crate) struct ProducerIdentity {
    newest: Mutex<(u64, u32)>,
}

impl ProducerIdentity {
    /// Requests a new producer id, with epoch 0.
    pub(crate) async fn new(client: &Client) -> Result<Self, Error> {
        let request = v1::InitProducerRequest { current: None };
        let response = client.admin().init_producer(request).await?;
        Ok(Self { newest: Mutex::new((response.producer_id, response.producer_epoch)) })
    }

    /// Returns the latest id and epoch.
    pub(crate) async fn newest(&self) -> (u64, u32) {
        *self.newest.lock().await
    }

    /// Returns a producer id and epoch newer than `used`. Asks the cluster for one, unless that was
    /// already done for another partition.
    pub(crate) async fn newer_than(
        &self,
        used: (u64, u32),
        client: &Client,
    ) -> Result<(u64, u32), Error> {
        let mut newest = self.newest.lock().await;
        let (producer_id, producer_epoch) = *newest;
        if producer_id != used.0 || producer_epoch > used.1 {
            return Ok(*newest);
        }
        let current = v1::ProducerSequence { producer_id, producer_epoch, base_sequence: 0 };
        let request = v1::InitProducerRequest { current: Some(current) };
        let response = client.admin().init_producer(request).await?;
        *newest = (response.producer_id, response.producer_epoch);
        Ok(*newest)
    }
}
