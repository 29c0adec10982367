//! TLS for connections, with certificates that are reloaded when their files change.
//!
//! A reload does not affect open connections; new connections use the new certificate.
//!
//! * `files`, `certificate`: parsing; `configs`: the configurations for rustls
//! * `reload`: watches the files; `replacement`: the checks that new files must pass
//! * `expiry`: the metric; `refusals`: the reasons for failed handshakes

mod certificate;
mod configs;
mod expiry;
mod files;
mod options;
pub(crate) mod refusals;
mod reload;
mod replacement;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::client::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use self::certificate::Certificate;
pub use self::configs::ListenerKind;
use self::configs::TlsConfigs;
pub use self::expiry::{CertificateFile, register_expiry};
use self::files::{Bundle, Files};
pub use self::options::{ClientName, PlainText, TlsOptions};
use self::refusals::{RefusalLimit, refusal};

/// The certificate of a node or an additional listener, and the trusted certificate authorities.
#[derive(Debug)]
pub struct Tls {
    options: TlsOptions,
    hosts: Vec<String>,
    listener: Option<OwnCertificate>,
    current: RwLock<Arc<TlsConfigs>>,
    /// Limits the warnings about connections to other nodes.
    refusals: RefusalLimit,
}

/// An additional listener that has its own certificate.
#[derive(Debug)]
pub struct OwnCertificate {
    /// The listener's name.
    pub name: String,
    /// The node's certificates. The listener trusts the authorities that the node has accepted.
    pub node: Option<Arc<Tls>>,
}

impl Tls {
    /// Loads a node's certificate files. Returns `None` if no certificate is configured.
    ///
    /// # Errors
    /// A file is unreadable or invalid. The error names the setting that refers to the file.
    pub fn load(options: &TlsOptions) -> Result<Option<Arc<Self>>, String> {
        Self::load_for(options, Vec::new(), None)
    }

    /// Like [`Tls::load`], for the node or for `listener`. A reloaded certificate must remain valid
    /// for the advertised `hosts`.
    ///
    /// # Errors
    /// A file is unreadable or invalid. The error names the setting that refers to the file.
    pub fn load_for(
        options: &TlsOptions,
        hosts: Vec<String>,
        listener: Option<OwnCertificate>,
    ) -> Result<Option<Arc<Self>>, String> {
        let Some(files) = Files::read(options)? else { return Ok(None) };
        let configs = TlsConfigs::new(options, Bundle::parse(options, files)?)?;
        Ok(Some(Arc::new(Self {
            options: options.clone(),
            hosts,
            listener,
            current: RwLock::new(Arc::new(configs)),
            refusals: RefusalLimit::default(),
        })))
    }

    /// Returns the expiry time of the current certificate, in seconds since the Unix epoch.
    pub fn expires_s(&self) -> i64 {
        self.configs().bundle.own.expires_s
    }

    fn configs(&self) -> Arc<TlsConfigs> {
        Arc::clone(&self.current.read())
    }

    /// Returns an acceptor for incoming connections, with the current certificate.
    pub fn acceptor(&self, kind: ListenerKind) -> TlsAcceptor {
        let current = self.configs();
        TlsAcceptor::from(Arc::clone(match kind {
            ListenerKind::Clients => &current.clients,
            ListenerKind::GrpcAndHttp => &current.grpc_and_http,
            ListenerKind::Http => &current.http,
            ListenerKind::Nodes => &current.nodes,
        }))
    }

    /// Returns a connector for connections to other nodes, with the current certificate.
    pub fn connector(&self) -> TlsConnector {
        TlsConnector::from(Arc::clone(&self.configs().dial))
    }

    /// Performs the handshake with the node at `host`, and logs a refused certificate.
    ///
    /// # Errors
    /// The host name is invalid, or the handshake fails.
    pub async fn connect<S>(&self, host: &str, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        self.connector().connect(name, stream).await.inspect_err(|error| {
            if let Some(why) = refusal(error)
                && let Some(suppressed) = self.refusals.admit(host, &why)
            {
                tracing::warn!(host, %why, suppressed, "TLS handshake with a node failed");
            }
        })
    }

    /// Returns the policy for plain-text connections.
    pub fn plain_text(&self) -> PlainText {
        self.options.plain_text
    }

    /// Returns the user name in a client certificate.
    pub(crate) fn client_name(&self, der: &CertificateDer<'_>) -> Option<String> {
        let certificate = Certificate::parse(der).ok()?;
        match self.options.client_name {
            ClientName::CommonName => certificate.subject,
            ClientName::Uri => certificate.uri,
        }
    }

    /// Time until a certificate expires.
    pub(crate) fn valid_for(der: &CertificateDer<'_>) -> Option<Duration> {
        let until_s = u64::try_from(Certificate::parse(der).ok()?.expires_s).unwrap_or_default();
        let now_since_epoch = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        // A certificate is still valid during the second of its expiry time (RFC 5280, 4.1.2.5).
        Some(Duration::from_secs(until_s + 1).saturating_sub(now_since_epoch))
    }

    /// Checks that a certificate belongs to a node of this cluster.
    ///
    /// # Errors
    /// The certificate has none of the names that identify this cluster's nodes. The error lists
    /// its names and the expected ones.
    pub(crate) fn check_node(&self, der: &CertificateDer<'_>) -> Result<(), String> {
        let other = Certificate::parse(der)?;
        let loaded = self.configs();
        let configured = &self.options.node_names;
        let node_names = if configured.is_empty() { &loaded.bundle.own.names } else { configured };
        if other.matches_any(node_names) {
            return Ok(());
        }
        Err(format!(
            "peer certificate is for {}, but node certificates must be for {}: if the peer is a \
             node, add its name to tls.node_names",
            other.names.join(", "),
            node_names.join(", ")
        ))
    }
}

#[cfg(test)]
mod tests;
