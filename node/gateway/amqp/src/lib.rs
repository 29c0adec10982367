//! The gateway for clients of AMQP 0-9-1.

pub mod options;
pub mod registry;
pub mod topology;

use kontiki_broker::Broker;
use kontiki_gateway::accept::Acceptor;
use tokio::sync::watch;

pub use self::options::{InvalidOption, Options};
pub use self::registry::Registry;

/// Serves the clients of a listener with a name, or of the node's own, until `stop` is true, and
/// then until every connection has ended.
pub async fn serve(
    _broker: Broker,
    _options: &Options,
    _listener: Option<&str>,
    _acceptor: Acceptor,
    _registry: Registry,
    mut stop: watch::Receiver<bool>,
) {
    let _ = stop.wait_for(|stop| *stop).await;
}
