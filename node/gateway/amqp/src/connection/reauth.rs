//! Keeps the authentication of an open connection current: permission changes, credential expiry
//! and `connection.update-secret`.

use std::time::Duration;

use kontiki_broker::Client;
use tokio::sync::watch;

use super::login;
use crate::Gateway;
use crate::context::ConnectionContext;
use crate::topology::AmqpError;

/// Authentication state of an open connection.
pub(super) struct ConnectionAuth<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) conn: &'a ConnectionContext,
    /// Expiry of the credentials, in seconds since the Unix epoch.
    pub(super) expires_at_s: watch::Sender<Option<u64>>,
}

impl ConnectionAuth<'_> {
    /// Applies permission changes until the client loses access, then returns the reason.
    pub(super) async fn revoked(&self) -> String {
        let mut expires_at_s = self.expires_at_s.subscribe();
        loop {
            let host = self.conn.host();
            let session = host.session();
            let now = Duration::from_millis(session.wall_ms().try_into().unwrap_or_default());
            let end = expires_at_s.borrow_and_update().map_or(Duration::MAX, Duration::from_secs);
            tokio::select! {
                biased;
                _ = expires_at_s.changed() => continue,
                () = host.deleted() => return format!("vhost '{}' is deleted", host.name()),
                () = tokio::time::sleep(end.saturating_sub(now)) => {
                    return "credential expired".to_owned();
                }
                () = session.client().changed() => {}
            }
            let renewed = session.client().refreshed();
            if let Err(error) =
                renewed.map_err(AmqpError::from).and_then(|new| self.replace_session(new))
            {
                return error.text;
            }
        }
    }

    /// Handles `connection.update-secret`.
    pub(super) async fn update_secret(&self, secret: &[u8]) -> Result<(), AmqpError> {
        let secret_error = |reason: &str| {
            AmqpError::new(AmqpError::NOT_ALLOWED, format_args!("New secret was refused: {reason}"))
        };
        let authenticator = &self
            .gateway
            .broker
            .authenticator()
            .with_protocol(self.gateway.listener.protocol.name());
        let host = self.conn.host();
        let client = host.session().client();
        let secret = str::from_utf8(secret).map_err(|_| secret_error("invalid UTF-8"))?;
        let identity = authenticator.authenticate(
            login::credentials(authenticator, &self.conn.user, secret),
            client.from(),
        );
        let identity = identity.await.map_err(|error| secret_error(&error.detail))?;
        if identity.client.principal() != client.principal() {
            return Err(secret_error("it belongs to a different user"));
        }
        self.replace_session(identity.client)?;
        self.expires_at_s.send_replace(identity.expires_s);
        Ok(())
    }

    fn replace_session(&self, client: Client) -> Result<(), AmqpError> {
        let session = self.gateway.broker.session(self.gateway.listener.clone(), client);
        let session = session.with_address(self.conn.host().session().address());
        self.conn.set_host(self.conn.host().with_session(session)?);
        Ok(())
    }
}
