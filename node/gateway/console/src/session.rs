//! Opens the session of a request, with the same rules as the other protocols.

use kontiki_broker::access::Credentials;
use kontiki_broker::{Broker, Error, Listener, Protocol, Session};
use kontiki_gateway::peer_info::PeerInfo;

/// Returns the session, and the expiry of the credentials in Unix seconds.
pub(crate) async fn open_session(
    broker: &Broker,
    credentials: Credentials<'_>,
    peer: &PeerInfo,
) -> Result<(Session, Option<u64>), Error> {
    let from = peer.remote_address().map(|from| from.ip());
    let authenticator = broker.authenticator().with_protocol(Protocol::Http.name());
    let identity = authenticator.authenticate(credentials, from).await?;
    peer.charge_to(&identity.client)?;
    Ok((broker.session(Listener::unnamed(Protocol::Http), identity.client), identity.expires_s))
}
