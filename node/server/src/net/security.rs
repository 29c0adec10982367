//! Loads the TLS certificates and the peer secret that secure this node's connections.

use std::path::Path;
use std::sync::Arc;

use kontiki_gateway::accept::ListenerSecurity;
use kontiki_gateway::secret::Secret;
use kontiki_gateway::tls::{ListenerKind, Tls, TlsOptions};
use prometheus_client::registry::Registry;

use crate::config::Config;

/// The node's TLS certificates and the cluster's peer secret, loaded from their files.
#[derive(Debug, Clone, Default)]
pub struct TransportSecurity {
    tls: Option<Arc<Tls>>,
    /// TLS state of the listeners that have their own certificates.
    listener_tls: Vec<(TlsOptions, Arc<Tls>)>,
    secret: Option<Secret>,
}

impl TransportSecurity {
    /// Loads the certificates and the peer secret.
    ///
    /// # Errors
    /// A file is unreadable or invalid. The error names its setting.
    pub fn load(config: &Config) -> Result<Self, String> {
        let mut listener_tls = Vec::new();
        for (name, listener) in &config.listen {
            let options = listener.tls(&config.tls);
            let is_known =
                options == config.tls || listener_tls.iter().any(|(known, _)| *known == options);
            if !is_known {
                let tls =
                    Tls::load(&options).map_err(|reason| format!("listen.{name}: {reason}"))?;
                listener_tls.extend(tls.map(|tls| (options, tls)));
            }
        }
        let secret = config.access.peer_secret_file.as_deref().map(secret).transpose()?;
        Ok(Self { tls: Tls::load(&config.tls)?, listener_tls, secret })
    }

    /// Returns the security settings for the built-in listeners and for outgoing peer connections.
    #[must_use]
    pub fn default_guard(&self, purpose: ListenerKind) -> ListenerSecurity {
        ListenerSecurity {
            tls: self.tls.clone().map(|tls| (tls, purpose)),
            secret: self.secret.clone().filter(|_| purpose == ListenerKind::Nodes),
        }
    }

    /// Returns the security settings for an additional client listener with the given TLS options.
    #[must_use]
    pub fn listener_guard(&self, options: &TlsOptions, purpose: ListenerKind) -> ListenerSecurity {
        let other = self.listener_tls.iter().find(|(known, _)| known == options);
        match other {
            Some((_, tls)) => {
                ListenerSecurity { tls: Some((Arc::clone(tls), purpose)), secret: None }
            }
            None => self.default_guard(purpose),
        }
    }

    /// Registers the certificate metrics.
    pub fn register(&self, registry: &mut Registry) {
        if let Some(tls) = &self.tls {
            tls.register(registry);
        }
    }

    /// Reloads the certificates whenever their files change.
    pub async fn watch_certificates(self) {
        let all = self.tls.iter().chain(self.listener_tls.iter().map(|(_, tls)| tls));
        futures_util::future::join_all(all.map(|tls| tls.watch_files())).await;
    }
}

fn secret(path: &Path) -> Result<Secret, String> {
    let describe =
        |reason: String| format!("access.peer_secret_file = {}: {reason}", path.display());
    let file = std::fs::read(path).map_err(|error| describe(error.to_string()))?;
    Secret::new(&file).map_err(describe)
}
