//! Detects listeners that other machines could use without authentication or encryption.

use std::net::IpAddr;

use super::node::split;
use super::{Config, GATEWAYS, InvalidSetting};

impl Config {
    /// Checks that non-loopback client listeners require authentication and TLS, and that a
    /// non-loopback peer listener requires authentication.
    ///
    /// # Errors
    /// Returns the first unprotected address, with a remedy.
    pub fn check_exposure(&self) -> Result<(), InvalidSetting> {
        let remedy = "see docs/operate/security.md, or pass --insecure to give full access to \
                      anyone who can reach this address";
        let invalid = |key: String, address: &str, reason: &str| InvalidSetting {
            text: format!("{key} = {address}: {reason}; {remedy}"),
            key,
        };
        let named = self.listen.iter();
        let named = named.map(|(name, one)| (format!("listen.{name}.address"), &*one.address));
        let own = ("node.client_listen".to_owned(), &*self.node.client_listen);
        // Skip gateways without an address of their own. They use the host of `client_listen`,
        // which is already checked.
        let gateways = GATEWAYS.iter().filter_map(|gateway| {
            Some((format!("node.{}", gateway.key), gateway.explicit_address(&self.node)?))
        });
        for (key, address) in [own].into_iter().chain(gateways).chain(named) {
            if is_loopback(address) {
                continue;
            }
            if !self.access.enabled {
                let reason =
                    "other machines can connect without authentication: set access.enabled = true";
                return Err(invalid(key, address, reason));
            }
            if !self.tls.is_required() {
                let reason = "passwords would be sent unencrypted: set tls.certificate_file and \
                           tls.plain_text = \"refused\"";
                return Err(invalid(key, address, reason));
            }
        }
        let has_mutual_tls = self.tls.is_required() && self.tls.authority_file.is_some();
        // During a migration to TLS, the peer secret is not enforced, so it does not count as
        // authentication.
        let is_migrating = self.tls.is_on() && !self.tls.is_required();
        let peers_authenticate =
            has_mutual_tls || (self.access.peer_secret_file.is_some() && !is_migrating);
        if !peers_authenticate && !is_loopback(&self.node.peer_listen) {
            let reason = "other machines can connect as cluster nodes without authentication: set \
                       access.peer_secret_file, or tls.certificate_file and tls.authority_file";
            return Err(invalid("node.peer_listen".to_owned(), &self.node.peer_listen, reason));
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
    fn all_forms_of_loopback_addresses_are_recognized() {
        for address in ["127.0.0.1:1", "127.1.2.3:1", "[::1]:1", "localhost:1"] {
            assert!(is_loopback(address), "{address}");
        }
        for address in ["0.0.0.0:1", "[::]:1", "10.0.0.1:1", "one:1"] {
            assert!(!is_loopback(address), "{address}");
        }
    }
}
