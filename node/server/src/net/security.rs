//! Loads the TLS certificates and the peer secret that secure this node's connections.

use std::path::Path;
use std::sync::Arc;

use kontiki_gateway::accept::ListenerSecurity;
use kontiki_gateway::secret::Secret;
use kontiki_gateway::tls::{
    CertificateFile, ListenerKind, OwnCertificate, Tls, TlsOptions, register_expiry,
};
use prometheus_client::registry::Registry;

use crate::config::{Config, ListenProtocol};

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
        let tls = Tls::load_for(&config.tls, advertised_hosts(config, &config.tls), None)?;
        let mut listener_tls = Vec::new();
        for (name, listener) in &config.listen {
            let options = listener.tls(&config.tls);
            let is_known =
                options == config.tls || listener_tls.iter().any(|(known, _)| *known == options);
            if !is_known {
                let own = OwnCertificate { name: name.clone(), node: tls.clone() };
                let loaded = Tls::load_for(&options, advertised_hosts(config, &options), Some(own))
                    .map_err(|reason| format!("listen.{name}: {reason}"))?;
                listener_tls.extend(loaded.map(|loaded| (options, loaded)));
            }
        }
        let secret = config.access.peer_secret_file.as_deref().map(secret).transpose()?;
        Ok(Self { tls, listener_tls, secret })
    }

    /// Returns the security settings for the built-in listeners and for outgoing peer connections.
    pub fn default_guard(&self, purpose: ListenerKind) -> ListenerSecurity {
        ListenerSecurity {
            tls: self.tls.clone().map(|tls| (tls, purpose)),
            secret: self.secret.clone().filter(|_| purpose == ListenerKind::Nodes),
        }
    }

    /// Returns the security settings for an additional client listener with the given TLS options.
    pub fn listener_guard(&self, options: &TlsOptions, purpose: ListenerKind) -> ListenerSecurity {
        let other = self.listener_tls.iter().find(|(known, _)| known == options);
        match other {
            Some((_, tls)) => {
                ListenerSecurity { tls: Some((Arc::clone(tls), purpose)), secret: None }
            }
            None => self.default_guard(purpose),
        }
    }

    /// Registers the certificate metrics, which also cover `files`.
    pub fn register(&self, registry: &mut Registry, files: &[CertificateFile]) {
        register_expiry(registry, self.certificates(), files);
    }

    /// Reloads the certificates whenever their files change.
    pub async fn watch_certificates(self) {
        let all = self.certificates();
        futures_util::future::join_all(all.iter().map(|tls| tls.watch_files())).await;
    }

    fn certificates(&self) -> Vec<Arc<Tls>> {
        self.tls.iter().chain(self.listener_tls.iter().map(|(_, tls)| tls)).cloned().collect()
    }
}

/// Returns the hosts that the node advertises for the listeners that use `options`.
fn advertised_hosts(config: &Config, options: &TlsOptions) -> Vec<String> {
    let node = &config.node;
    let mut addresses = Vec::new();
    if *options == config.tls {
        addresses.extend([node.peer_address(), node.client_address()]);
        addresses.extend(node.kafka_advertise.iter().chain(&node.kurrentdb_advertise).cloned());
    }
    for listener in config.listen.values().filter(|it| it.tls(&config.tls) == *options) {
        let advertising = [ListenProtocol::Grpc, ListenProtocol::Kafka, ListenProtocol::Kurrentdb];
        if advertising.contains(&listener.protocol) {
            addresses.push(listener.advertised(node));
        }
    }
    let hosts = addresses.iter().filter_map(|address| address.rsplit_once(':'));
    hosts.map(|(host, _)| host.trim_matches(['[', ']']).to_owned()).collect()
}

fn secret(path: &Path) -> Result<Secret, String> {
    let describe =
        |reason: String| format!("access.peer_secret_file = {}: {reason}", path.display());
    let file = std::fs::read(path).map_err(|error| describe(error.to_string()))?;
    Secret::new(&file).map_err(describe)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ListenOptions;

    #[test]
    fn each_certificate_has_the_hosts_of_its_listeners() {
        let mut config = Config::default();
        config.node.peer_advertise = Some("[::1]:1".to_owned());
        config.node.client_advertise = Some("node.example:2".to_owned());
        let public = ListenOptions {
            advertise: Some("public.example:3".to_owned()),
            certificate_file: Some("public.crt".into()),
            ..ListenOptions::default()
        };
        let own = public.tls(&config.tls);
        config.listen.insert("public".to_owned(), public);
        assert_eq!(advertised_hosts(&config, &config.tls), ["::1", "node.example"]);
        assert_eq!(advertised_hosts(&config, &own), ["public.example"]);
    }
}
