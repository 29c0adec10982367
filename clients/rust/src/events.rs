//! Event stores: conditional appends, reads and subscriptions.
//!
//! An event has a *revision* in its stream, from 0, and a *position* in the store, from 1.
//!
//! ```no_run
//! # use kontiki_client::Client;
//! # use kontiki_client::events::{Append, Expected, Read, Selection, new_event};
//! # async fn place_order(client: &Client) -> Result<(), kontiki_client::Error> {
//! let store = client.events("");
//! let created = new_event("order-17", "OrderCreated", r#"{"total": 99}"#);
//! store.append(Append::new().event(created).expect("order-17", Expected::NoStream)).await?;
//! let mut pages = store.pages(Read::new(Selection::stream("order-17")));
//! while let Some(page) = pages.next().await? {
//!     println!("{:?}", page.events);
//! }
//! # Ok(()) }
//! ```

mod append;
mod batcher;
mod read;
mod service;
mod store;
mod subscription;

pub use self::append::{Append, AppendError, Expected, new_event, new_id};
pub use self::read::{Pages, Read, Selection};
pub use self::service::{DEFAULT_STORE, store_name};
pub use self::store::{EventStore, StreamLimits};
pub use self::subscription::EventSubscription;
