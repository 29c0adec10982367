//! How a measured cluster is talked to: in plain text, encrypted, or encrypted by a user whom rules
//! permit what they do.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use kontiki_client::{Client, Options, Security, v1};
use kontiki_gateway::tls::Tls;
use kontiki_server::authority;

/// Who founds the cluster. It is on loopback, lives for a minute and holds noise.
const ADMINISTRATOR: (&str, &str) = ("bench-administrator", "bench-administrator");
/// Who is measured.
const USER: (&str, &str) = ("bench", "bench-user");

/// See the module.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Connections {
    /// Plain text, and nobody is asked who they are.
    #[default]
    Plain,
    /// TLS between nodes, and between clients and nodes.
    Tls,
    /// The same, and rules say what a user may do.
    Users,
}

impl Connections {
    const ALL: [Self; 3] = [Self::Plain, Self::Tls, Self::Users];

    /// In options and JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Tls => "tls",
            Self::Users => "users",
        }
    }

    /// In tables.
    pub fn title(self) -> &'static str {
        match self {
            Self::Plain => "plain text",
            Self::Tls => "TLS",
            Self::Users => "TLS and users",
        }
    }

    /// By its name in options.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.name() == name)
    }
}

/// What nodes and clients need for it.
#[derive(Default)]
pub struct Credentials {
    /// Arguments of each node.
    pub settings: Vec<String>,
    /// For a look at the pages of the nodes.
    pub tls: Option<Arc<Tls>>,
    client: Security,
    administrator: Option<Security>,
}

impl Credentials {
    /// Makes certificates and secrets in a folder.
    pub fn make(connections: Connections, folder: &Path) -> anyhow::Result<Self> {
        if connections == Connections::Plain {
            return Ok(Self::default());
        }
        let made = authority::Security::begin(&folder.join("tls"))?;
        let client = Security::tls().authority_file(&made.authority)?;
        let mut credentials =
            Self { settings: made.settings, tls: Some(made.tls), client, administrator: None };
        if connections == Connections::Users {
            let file = folder.join("administrator");
            let (name, password) = ADMINISTRATOR;
            fs::write(&file, format!("{name}:{password}\n"))
                .with_context(|| format!("writing {}", file.display()))?;
            credentials.settings.push("--set=access.enabled=true".to_owned());
            let file = format!("--set=access.administrator_file={}", file.display());
            credentials.settings.push(file);
            credentials.administrator = Some(credentials.client.clone().password(name, password));
            credentials.client = credentials.client.password(USER.0, USER.1);
        }
        Ok(credentials)
    }

    /// A client of these nodes.
    pub fn client(&self, addresses: Vec<String>) -> anyhow::Result<Client> {
        client(addresses, self.client.clone())
    }

    /// Creates the user who is measured, if there is one, and waits until every node knows them.
    pub async fn admit(&self, addresses: &[String], patience: Duration) -> anyhow::Result<()> {
        let Some(administrator) = &self.administrator else { return Ok(()) };
        let admin = client(addresses.to_vec(), administrator.clone())?.admin();
        // The rule first: whoever knows the user knows it too.
        let rule = v1::Rule {
            who: Some(v1::rule::Who::User(USER.0.to_owned())),
            rights: vec![v1::Right::All.into()],
            prefix: true,
            ..Default::default()
        };
        admin.add_rule(v1::AddRuleRequest { rule: Some(rule) }).await?;
        let user = v1::CreateUserRequest {
            name: USER.0.to_owned(),
            password: USER.1.to_owned(),
            ..Default::default()
        };
        admin.create_user(user).await?;
        let begun = Instant::now();
        for address in addresses {
            let admin = client(vec![address.clone()], administrator.clone())?.admin();
            while admin.list_users(v1::ListUsersRequest::default()).await?.users.is_empty() {
                if begun.elapsed() > patience {
                    bail!("the node at {address} doesn't know its user after {patience:?}");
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
