//! The HTTP API that RabbitMQ's tools use.

pub mod options;

use kontiki_broker::Broker;
use kontiki_gateway::accept::Acceptor;
use tokio::sync::watch;

pub use self::options::{InvalidOption, Options};

/// Serves the clients of a listener until `stop` is true.
pub async fn serve(
    _broker: Broker,
    _options: &Options,
    _listener: Option<&str>,
    _acceptor: Acceptor,
    mut stop: watch::Receiver<bool>,
) {
    let _ = stop.wait_for(|stop| *stop).await;
}
