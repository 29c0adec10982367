//! Units of work and exactly-once processing.
//!
//! A [`Unit`] is a list of writes that take effect together or not at all: records, messages,
//! events, settlements and group offsets.
//!
//! ```no_run
//! # use kontiki_client::{Client, Error, NewRecord, v1};
//! # async fn place_order(client: &Client) -> Result<(), Error> {
//! let job = v1::OutgoingMessage { body: "ship order 17".into(), ..Default::default() };
//! let mut unit = client.unit();
//! unit.produce(NewRecord::new("orders", "placed").key("17")).send("shipping", job);
//! unit.key("order-17").commit().await?;
//! # Ok(()) }
//! ```
//!
//! [`QueueProcessor`] and [`TopicProcessor`] commit a handler's writes in one unit with the
//! acknowledgement or offset of its input. A handler may run more than once for the same input, but
//! the writes of only one run take effect.
//!
//! ```no_run
//! # use kontiki_client::{Client, Error, NewRecord, WorkerOptions};
//! # use tokio::sync::watch;
//! # async fn copy(client: &Client, stop: watch::Receiver<bool>) -> Result<(), Error> {
//! let processor = client.queue_processor("shipping", WorkerOptions::default())?;
//! processor
//!     .run(stop, |message, mut unit| async move {
//!         unit.produce(NewRecord::new("shipments", message.body));
//!         Ok(unit)
//!     })
//!     .await?;
//! # Ok(()) }
//! ```

mod calls;
mod outcome;
mod queue;
mod request;
mod step;
mod topic;
mod unit;

pub use self::calls::Decision;
pub use self::outcome::{Outcome, Prepared, WriteResult};
pub use self::queue::QueueProcessor;
pub use self::step::{Step, Summary};
pub use self::topic::TopicProcessor;
pub use self::unit::{Expected, IdempotencyKey, Unit};
