//! Keeps the authentication of an open connection current: permission changes, credential expiry
//! and `connection.update-secret`.

use std::time::Duration;

use kontiki_broker::Client;
use tokio::sync::watch;

use super::login;
use crate::Gateway;
use crate::link::Link;
use crate::topology::Refusal;

/// Authentication state of an open connection.
pub(super) struct Rights<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) link: &'a Link,
    /// Expiry of the credentials, in seconds since the Unix epoch.
    pub(super) until: watch::Sender<Option<u64>>,
}

impl Rights<'_> {
    /// Applies permission changes until the client loses access, then returns the reason.
    pub(super) async fn withdrawn(&self) -> String {
        let mut until = self.until.subscribe();
        loop {
            let host = self.link.host();
            let session = host.session();
            let now = Duration::from_millis(session.wall_ms().try_into().unwrap_or_default());
            let end = until.borrow_and_update().map_or(Duration::MAX, Duration::from_secs);
            tokio::select! {
                biased;
                _ = until.changed() => continue,
                () = host.deleted() => return format!("vhost '{}' is deleted", host.name()),
                () = tokio::time::sleep(end.saturating_sub(now)) => {
                    return "credential expired".to_owned();
                }
                () = session.client().changed() => {}
            }
            let renewed = session.client().refreshed();
            if let Err(refusal) = renewed.map_err(Refusal::from).and_then(|new| self.adopt(new)) {
                return refusal.text;
            }
        }
    }

    /// Handles `connection.update-secret`.
    pub(super) async fn update(&self, secret: &[u8]) -> Result<(), Refusal> {
        let refused = |why: &str| {
            Refusal::new(Refusal::NOT_ALLOWED, format_args!("New secret was refused: {why}"))
        };
        let door = &self.gateway.broker.door().via(self.gateway.listener.protocol.name());
        let host = self.link.host();
        let client = host.session().client();
        let secret = str::from_utf8(secret).map_err(|_| refused("invalid UTF-8"))?;
        let entry = door.enter(login::credentials(door, &self.link.user, secret), client.from());
        let entry = entry.await.map_err(|error| refused(&error.detail))?;
        if entry.client.principal() != client.principal() {
            return Err(refused("it belongs to a different user"));
        }
        self.adopt(entry.client)?;
        self.until.send_replace(entry.until);
        Ok(())
    }

    fn adopt(&self, client: Client) -> Result<(), Refusal> {
        let session = self.gateway.broker.session(self.gateway.listener.clone(), client);
        self.link.set_host(self.link.host().with_session(session)?);
        Ok(())
    }
}
