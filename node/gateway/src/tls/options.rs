//! The `[tls]` section: certificates and the plain-text policy.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

kontiki_storage::settings! {
    /// TLS settings. Without a certificate, all traffic is plain text. The files are in PEM format
    /// and are reloaded when they change.
    pub struct TlsOptions;

    /// This node's certificate, followed by any intermediate certificates. It is presented to
    /// clients, on the HTTP endpoints and to other nodes.
    certificate_file: Option<PathBuf> = None;
    /// The private key of the certificate.
    key_file: Option<PathBuf> = None;
    /// The certificate authorities that are trusted for the certificates of other nodes and of
    /// clients. Default: the system's authorities, and no client certificate authentication.
    authority_file: Option<PathBuf> = None;
    /// Names that identify node certificates, exact or with a wildcard as in `*.example.com`. The
    /// peer port rejects a certificate that has none of them. Default: the names in this node's
    /// certificate.
    node_names: Vec<String> = Vec::new();
    /// The field of a client certificate that is the user name: `common_name`, or `uri` for the
    /// first URI among its alternative names, such as a SPIFFE ID. Default `{default}`.
    client_name: ClientName = ClientName::default();
    /// Policy for plain-text connections, used while migrating a cluster to TLS. Default
    /// `{default}`.
    plain_text: PlainText = PlainText::default();
}

/// The field of a client certificate that is the user name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientName {
    /// The common name. Without one, the first email address or URI among the alternative names,
    /// or else the first DNS name or IP address.
    #[default]
    CommonName,
    /// The first URI among the alternative names. A certificate without one identifies no user.
    Uri,
}

/// Whether connections without TLS are allowed. To migrate a running cluster to TLS, do three
/// rolling restarts: with `preferred`, then `accepted`, then `refused`. With the first two, other
/// nodes may also connect without the secret in `access.peer_secret_file`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PlainText {
    /// Only TLS connections are accepted.
    #[default]
    Refused,
    /// Incoming connections may use TLS or plain text. This node connects to other nodes with TLS.
    Accepted,
    /// Incoming connections may use TLS or plain text. This node connects to other nodes in plain
    /// text.
    Preferred,
}

impl TlsOptions {
    /// Whether a certificate is configured.
    pub fn is_on(&self) -> bool {
        self.certificate_file.is_some()
    }

    /// Whether all connections must use TLS.
    pub fn is_required(&self) -> bool {
        self.is_on() && self.plain_text == PlainText::Refused
    }

    /// Validates the settings without reading the files.
    ///
    /// # Errors
    /// The name of the first invalid setting, and the reason.
    pub fn validate(&self) -> Result<(), (&'static str, String)> {
        let missing = |other: &str| format!("must be set because tls.{other} is set");
        match (&self.certificate_file, &self.key_file) {
            (Some(_), None) => Err(("key_file", missing("certificate_file"))),
            (None, Some(_)) => Err(("certificate_file", missing("key_file"))),
            (None, None) if self.authority_file.is_some() => {
                Err(("certificate_file", missing("authority_file")))
            }
            (_, _) => Ok(()),
        }
    }
}
