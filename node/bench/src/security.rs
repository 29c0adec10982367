//! Security modes of a benchmark cluster: plain text, TLS, TLS with authentication and
//! authorization, or encryption at rest.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use kontiki_client::{Client, Options, Security, v1};
use kontiki_encryption::KeyFile;
use kontiki_gateway::tls::Tls;
use kontiki_server::authority;

/// Name and password of the initial administrator. They need not be secret: the cluster is
/// short-lived, listens on loopback and holds only random data.
const ADMINISTRATOR: (&str, &str) = ("bench-administrator", "bench-administrator");
/// Name and password of the user that runs the workload.
const USER: (&str, &str) = ("bench", "bench-user");

/// The security mode of a benchmark cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SecurityMode {
    /// Plain text, without authentication.
    #[default]
    Plain,
    /// TLS between nodes, and between clients and nodes.
    Tls,
    /// TLS, with authentication and permission checks.
    Users,
    /// Plain connections, and encrypted data directories.
    Encrypted,
}

impl SecurityMode {
    const ALL: [Self; 4] = [Self::Plain, Self::Tls, Self::Users, Self::Encrypted];

    /// Returns the name used on the command line and in JSON output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Tls => "tls",
            Self::Users => "users",
            Self::Encrypted => "encrypted",
        }
    }

    /// Returns the label used in tables.
    pub fn title(self) -> &'static str {
        match self {
            Self::Plain => "plain text",
            Self::Tls => "TLS",
            Self::Users => "TLS and users",
            Self::Encrypted => "encrypted at rest",
        }
    }

    /// Parses the name used on the command line.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mode| mode.name() == name)
    }
}

/// The settings, certificates and passwords that nodes and clients need for a security mode.
#[derive(Default)]
pub struct Credentials {
    /// Additional command-line arguments for each node.
    pub settings: Vec<String>,
    /// TLS configuration for requests to the nodes' HTTP endpoints.
    pub tls: Option<Arc<Tls>>,
    client: Security,
    administrator: Option<Security>,
}

impl Credentials {
    /// Creates the certificates and secrets for a security mode in a directory.
    pub fn create(connections: SecurityMode, directory: &Path) -> anyhow::Result<Self> {
        if connections == SecurityMode::Plain {
            return Ok(Self::default());
        }
        if connections == SecurityMode::Encrypted {
            let file = directory.join("master.key");
            KeyFile::create(&file)?;
            let settings = vec![format!("--set=storage.key_file={}", file.display())];
            return Ok(Self { settings, ..Self::default() });
        }
        let generated = authority::LocalTls::generate(&directory.join("tls"))?;
        let client = Security::tls().authority_file(&generated.authority)?;
        let mut credentials = Self {
            settings: generated.settings,
            tls: Some(generated.tls),
            client,
            administrator: None,
        };
        if connections == SecurityMode::Users {
            let file = directory.join("administrator");
            let (name, password) = ADMINISTRATOR;
            fs::write(&file, format!("{name}:{password}\n"))
                .with_context(|| format!("failed to write {}", file.display()))?;
            credentials.settings.push("--set=access.enabled=true".to_owned());
            let file = format!("--set=access.administrator_file={}", file.display());
            credentials.settings.push(file);
            credentials.administrator = Some(credentials.client.clone().password(name, password));
            credentials.client = credentials.client.password(USER.0, USER.1);
        }
        Ok(credentials)
    }

    /// Returns a client for the nodes at `addresses`.
    pub fn client(&self, addresses: Vec<String>) -> anyhow::Result<Client> {
        client(addresses, self.client.clone())
    }

    /// Creates the benchmark user, if the mode has one, and waits until it is visible on every
    /// node.
    pub async fn create_user(&self, addresses: &[String], timeout: Duration) -> anyhow::Result<()> {
        let Some(administrator) = &self.administrator else { return Ok(()) };
        let admin = client(addresses.to_vec(), administrator.clone())?.admin();
        // Add the access rule first, so that no node knows the user without knowing its
        // permissions.
        let rule = v1::Rule {
            who: Some(v1::rule::Who::User(USER.0.to_owned())),
            rights: vec![v1::Right::All.into()],
            prefix: true,
            ..Default::default()
        };
        admin.add_rule(v1::AddRuleRequest { rule: Some(rule), ..Default::default() }).await?;
        let user = v1::CreateUserRequest {
            name: USER.0.to_owned(),
            password: USER.1.to_owned(),
            ..Default::default()
        };
        admin.create_user(user).await?;
        let started = Instant::now();
        for address in addresses {
            let admin = client(vec![address.clone()], administrator.clone())?.admin();
            while admin.list_users(v1::ListUsersRequest::default()).await?.users.is_empty() {
                if started.elapsed() > timeout {
                    bail!(
                        "benchmark user is not visible on the node at {address} after {timeout:?}"
                    );
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        Ok(())
    }
}

fn client(bootstrap: Vec<String>, security: Security) -> anyhow::Result<Client> {
    Ok(Client::secured(Options { bootstrap, ..Options::default() }, security)?)
}
