//! Detects listeners that other machines could use without authentication or encryption.

use std::net::IpAddr;

use super::node::split;
use super::{Config, GATEWAYS, InvalidOption};

impl Config {
    /// Checks that every listener that other machines can reach requires authentication and TLS.
    ///
    /// # Errors
    /// Returns the first unprotected address, with a remedy.
    pub fn check_exposure(&self) -> Result<(), InvalidOption> {
        let node = &self.node;
        let no_tls = (!self.tls.is_required()).then_some(
            "traffic would be unencrypted: set tls.certificate_file and tls.plain_text = \
             \"refused\"",
        );
        let no_logins = (!self.access.enabled).then_some(
            "other machines can connect without authentication: set access.enabled = true",
        );
        let any_peer = self.tls.authority_file.is_none() && self.access.peer_secret_file.is_none();
        let any_peer = any_peer.then_some(
            "other machines can connect as cluster nodes without authentication: set \
             access.peer_secret_file or tls.authority_file",
        );
        let mut listeners =
            vec![("node.client_listen".to_owned(), &*node.client_listen, no_logins)];
        // Skip gateways without an address of their own. They use the host of `client_listen`.
        listeners.extend(GATEWAYS.iter().filter_map(|gateway| {
            Some((format!("node.{}", gateway.key), gateway.explicit_address(node)?, no_logins))
        }));
        for (name, listener) in &self.listen {
            listeners.push((format!("listen.{name}.address"), &listener.address, no_logins));
        }
        listeners.push(("node.http_listen".to_owned(), &node.http_listen, no_logins));
        listeners.push(("node.peer_listen".to_owned(), &node.peer_listen, any_peer));
        for (key, address, no_authentication) in listeners {
            let reasons = Vec::from_iter(no_authentication.into_iter().chain(no_tls));
            if !reasons.is_empty() && !is_loopback(address) {
                let text = format!(
                    "{key} = {address}: {}; see docs/operate/security.md, or pass --insecure to \
                     give full access to anyone who can reach this address",
                    reasons.join("; ")
                );
                return Err(InvalidOption { key, text });
            }
        }
        Ok(())
    }
}

/// Whether `address` is reachable only from this machine.
fn is_loopback(address: &str) -> bool {
    let Ok((host, _)) = split(address) else { return false };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use kontiki_gateway::tls::PlainText;

    use super::*;

    #[test]
    fn non_loopback_listeners_require_authentication() {
        let mut config = Config::default();
        let rejected_key = |config: &Config| config.check_exposure().map_err(|error| error.key);
        assert_eq!(rejected_key(&config), Ok(()), "the defaults are loopback addresses");
        config.node.kafka_listen = Some("0.0.0.0:9092".to_owned());
        assert_eq!(rejected_key(&config), Err("node.kafka_listen".to_owned()));
        config.node.client_listen = "0.0.0.0:9640".to_owned();
        assert_eq!(rejected_key(&config), Err("node.client_listen".to_owned()));
        config.access.enabled = true;
        let error = config.check_exposure().expect_err("TLS is off").text;
        assert!(error.contains("tls.certificate_file") && error.contains("--insecure"), "{error}");
        config.tls.certificate_file = Some(PathBuf::from("c"));
        assert_eq!(rejected_key(&config), Ok(()));
        config.node.peer_listen = "one.example:9641".to_owned();
        assert_eq!(rejected_key(&config), Err("node.peer_listen".to_owned()));
        config.access.peer_secret_file = Some(PathBuf::from("s"));
        assert_eq!(rejected_key(&config), Ok(()));
    }

    #[test]
    fn a_certificate_protects_only_if_plain_text_is_rejected() {
        let mut config = Config::default();
        config.node.peer_listen = "one.example:9641".to_owned();
        config.access.enabled = true;
        config.tls.certificate_file = Some(PathBuf::from("c"));
        config.tls.authority_file = Some(PathBuf::from("a"));
        assert_eq!(config.check_exposure().map_err(|error| error.key), Ok(()));
        config.tls.plain_text = PlainText::Accepted;
        config.access.peer_secret_file = Some(PathBuf::from("s"));
        let exposed_key =
            |config: &Config| config.check_exposure().expect_err("a listener is unprotected").key;
        assert_eq!(exposed_key(&config), "node.peer_listen");
        config.node.client_listen = "0.0.0.0:9640".to_owned();
        assert_eq!(exposed_key(&config), "node.client_listen");
    }

    #[test]
    fn the_http_and_peer_ports_need_tls_too() {
        let rejected_key = |config: &Config| config.check_exposure().map_err(|error| error.key);
        let mut http = Config::default();
        http.node.http_listen = "0.0.0.0:9642".to_owned();
        assert_eq!(rejected_key(&http), Err("node.http_listen".to_owned()));
        http.access.enabled = true;
        let mut peer = Config::default();
        peer.node.peer_listen = "0.0.0.0:9641".to_owned();
        peer.access.peer_secret_file = Some(PathBuf::from("s"));
        for (mut config, key) in [(http, "node.http_listen"), (peer, "node.peer_listen")] {
            assert_eq!(rejected_key(&config), Err(key.to_owned()));
            config.tls.certificate_file = Some(PathBuf::from("c"));
            assert_eq!(rejected_key(&config), Ok(()));
        }
    }

    #[test]
    fn all_forms_of_loopback_addresses_are_recognized() {
        for address in ["127.0.0.1:1", "127.1.2.3:1", "[::1]:1", "localhost:1"] {
            assert!(is_loopback(address), "{address}");
        }
        for address in ["0.0.0.0:1", "[::]:1", "10.0.0.1:1", "one:1"] {
            assert!(!is_loopback(address), "{address}");
        }
    }
}
