//! The gateway for clients of SQS and SNS.

pub mod options;

use kontiki_broker::Broker;
use kontiki_gateway::accept::Acceptor;
use tokio::sync::watch;

pub use self::options::{Auth, InvalidOption, Options};

/// Serves the clients of a listener with a name, or of the node's own, until `stop` is true, and
/// then until every connection has ended.
pub async fn serve(
    _broker: Broker,
    _options: &Options,
    _listener: Option<&str>,
    _acceptor: Acceptor,
    mut stop: watch::Receiver<bool>,
) {
    let _ = stop.wait_for(|stop| *stop).await;
}
