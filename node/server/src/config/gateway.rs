//! The protocols that a node serves in addition to gRPC, each on its own port.

use super::Config;
use super::listen::ListenProtocol;
use super::node::{NodeOptions, split};

/// The value of a gateway's listen setting that disables the listener.
pub const OFF: &str = "off";

/// The built-in listener for one protocol.
#[derive(Debug)]
pub struct Gateway {
    /// Name in metrics and flags, as in `--kafka-listen`.
    pub name: &'static str,
    /// Key of the listen setting in `[node]`.
    pub key: &'static str,
    /// Protocol that the listener serves.
    pub protocol: ListenProtocol,
    port: u16,
    tls_port: u16,
    setting: fn(&NodeOptions) -> Option<&str>,
}

/// All gateways. `kontiki dev` assigns ports in this order, so add new gateways at the end.
pub static GATEWAYS: [Gateway; 6] = [
    Gateway {
        name: "kafka",
        key: "kafka_listen",
        protocol: ListenProtocol::Kafka,
        port: 9092,
        tls_port: 9092,
        setting: |node| node.kafka_listen.as_deref(),
    },
    Gateway {
        name: "sqs",
        key: "sqs_listen",
        protocol: ListenProtocol::Sqs,
        port: 9324,
        tls_port: 9324,
        setting: |node| node.sqs_listen.as_deref(),
    },
    Gateway {
        name: "amqp",
        key: "amqp_listen",
        protocol: ListenProtocol::Amqp,
        port: 5672,
        tls_port: 5671,
        setting: |node| node.amqp_listen.as_deref(),
    },
    Gateway {
        name: "management",
        key: "management_listen",
        protocol: ListenProtocol::Management,
        port: 15672,
        tls_port: 15672,
        setting: |node| node.management_listen.as_deref(),
    },
    Gateway {
        name: "kurrentdb",
        key: "kurrentdb_listen",
        protocol: ListenProtocol::Kurrentdb,
        port: 2113,
        tls_port: 2113,
        setting: |node| node.kurrentdb_listen.as_deref(),
    },
    Gateway {
        name: "registry",
        key: "registry_listen",
        protocol: ListenProtocol::Registry,
        port: 8081,
        tls_port: 8081,
        setting: |node| node.registry_listen.as_deref(),
    },
];

impl Gateway {
    /// Returns the protocol's standard port.
    pub fn default_port(&self, is_encrypted: bool) -> u16 {
        if is_encrypted { self.tls_port } else { self.port }
    }

    /// Whether the gateway's listen setting is `off`.
    pub fn is_off(&self, node: &NodeOptions) -> bool {
        (self.setting)(node) == Some(OFF)
    }

    /// Returns the explicitly configured address, or `None` if the setting is unset or `off`.
    pub fn explicit_address<'a>(&self, node: &'a NodeOptions) -> Option<&'a str> {
        (self.setting)(node).filter(|address| *address != OFF)
    }

    /// Returns the listen address, explicit or default, or `None` if the gateway is disabled.
    pub fn address(&self, config: &Config) -> Option<String> {
        if (self.setting)(&config.node).is_some() {
            return self.explicit_address(&config.node).map(str::to_owned);
        }
        let (host, _) = split(&config.node.client_listen).ok()?;
        // The default port changes to the protocol's TLS port only once TLS is required, so that
        // plain-text clients keep working during a migration.
        Some(format!("{host}:{}", self.default_port(config.tls.is_required())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{ConfigError, Layer, load};

    fn load_settings(settings: &[(&str, &str)]) -> Result<Config, ConfigError> {
        let layer = |(key, value): &(&str, &str)| Layer::setting("--set", key, value).unwrap();
        load(&settings.iter().map(layer).collect::<Vec<_>>())
    }

    #[test]
    fn gateways_listen_on_their_standard_ports() {
        let addresses = |settings: &[(&str, &str)]| {
            let config = load_settings(settings).unwrap();
            GATEWAYS.iter().filter_map(|gateway| gateway.address(&config)).collect::<Vec<_>>()
        };
        let settings = [
            ("node.client_listen", "a:1"),
            ("tls.certificate_file", "c"),
            ("tls.key_file", "k"),
            ("tls.plain_text", "accepted"),
        ];
        assert_eq!(
            addresses(&settings[..1]),
            ["a:9092", "a:9324", "a:5672", "a:15672", "a:2113", "a:8081"]
        );
        assert_eq!(
            addresses(&settings[..3]),
            ["a:9092", "a:9324", "a:5671", "a:15672", "a:2113", "a:8081"]
        );
        assert_eq!(addresses(&settings)[2], "a:5672");
    }

    #[test]
    fn every_gateway_can_be_moved_or_disabled_and_is_checked_for_exposure() {
        for gateway in &GATEWAYS {
            let key = format!("node.{}", gateway.key);
            let off = load_settings(&[(&key, OFF)]).unwrap();
            assert_eq!((gateway.address(&off), off.check_exposure()), (None, Ok(())));
            let open = load_settings(&[(&key, "0.0.0.0:7")]).unwrap();
            assert_eq!(gateway.address(&open).unwrap(), "0.0.0.0:7");
            assert_eq!(open.check_exposure().unwrap_err().key, key);
            let error = load_settings(&[(&key, "on")]).unwrap_err().to_string();
            assert!(error.starts_with(&format!("{key} = \"on\": must be host:port")), "{error}");
            let named =
                load_settings(&[("listen.a.address", "a:1"), ("listen.a.protocol", gateway.name)]);
            assert_eq!(named.unwrap().listen["a"].protocol, gateway.protocol);
        }
    }

    #[test]
    fn sqs_authentication_cannot_be_disabled_while_access_control_is_enabled() {
        assert!(load_settings(&[("sqs.auth", "off")]).is_ok());
        let both = load_settings(&[("sqs.auth", "off"), ("access.enabled", "true")]);
        assert!(both.unwrap_err().to_string().starts_with("sqs.auth = \"off\""));
    }
}
