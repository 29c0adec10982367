//! The table `[kafka.NAME]` of a link file.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kontiki_client::Security;
use serde::Deserialize;
use toml::Spanned;

use super::connection::Connector;
use super::sasl::{Credentials, MECHANISMS};
use super::schemas::Registry;
use super::source::Source;
use super::{Migration, Selection};
use crate::config::{Connection, Loader};
use crate::http::Scope;
use crate::rate::RateLimit;
use crate::{Error, tls};

const REGISTRY_TIMEOUT: Duration = Duration::from_secs(30);
/// Kafka's internal topics, and that of Confluent's schema registry.
pub(super) const INTERNAL_TOPICS: [&str; 2] = ["__*", "_schemas"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Section {
    source: Connection,
    cluster: Option<Connection>,
    registry: Option<RegistrySection>,
    topics: Option<Spanned<Vec<String>>>,
    #[serde(default)]
    exclude_topics: Vec<String>,
    #[serde(default)]
    copy_again: Vec<String>,
    groups: Option<Vec<String>>,
    #[serde(default)]
    exclude_groups: Vec<String>,
    bytes_per_second: Option<Spanned<u64>>,
    behind_max: Option<Spanned<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RegistrySection {
    url: Spanned<String>,
    ca_file: Option<Spanned<PathBuf>>,
    user: Option<Spanned<String>>,
    password_file: Option<Spanned<PathBuf>>,
    #[serde(default)]
    allow_http: bool,
}

impl RegistrySection {
    fn load(&self, loader: &Loader<'_>) -> Result<Registry, Error> {
        let url = (&self.url, self.ca_file.as_ref());
        let (url, client) = crate::http::load(loader, url, Scope::Private, REGISTRY_TIMEOUT)?;
        let login = loader.login(&self.user, &self.password_file)?;
        let address = format!("{}:80", url.host_str().unwrap_or_default());
        let is_protected = url.scheme() == "https" || Security::is_loopback(&address);
        if login.is_some() && !(is_protected || self.allow_http || loader.allows_plain_text(None)) {
            let text = "url: the password would be sent unencrypted: use https://, or set \
                        allow_http = true (KONTIKI_TLS=false) to allow that";
            return Err(loader.error(&self.url, text));
        }
        Ok(Registry { url, client, login })
    }
}

impl Section {
    pub(crate) fn load(
        &self,
        loader: &Loader<'_>,
        name: &Spanned<String>,
    ) -> Result<Migration, Error> {
        let all = || vec!["*".to_owned()];
        if let Some(topics) = self.topics.as_ref().filter(|it| it.get_ref().is_empty()) {
            return Err(loader.error(topics, "topics is empty: omit it to copy all topics"));
        }
        let topics = Selection {
            include: self.topics.as_ref().map_or_else(all, |it| it.get_ref().clone()),
            exclude: [&self.exclude_topics[..], &INTERNAL_TOPICS.map(str::to_owned)].concat(),
        };
        let include = self.groups.clone().unwrap_or_else(all);
        let rate = loader.number(("bytes_per_second", &self.bytes_per_second), 1_024..=1 << 40)?;
        let registry = self.registry.as_ref().map(|it| it.load(loader));
        let lists =
            [&topics.include, &self.exclude_topics, &self.copy_again].map(|it| it.join(","));
        Ok(Migration {
            id: crc32c::crc32c(format!("{} {}", name.get_ref(), lists.join(" ")).as_bytes()),
            copy_again: Selection { include: self.copy_again.clone(), exclude: Vec::new() },
            source: self.source(loader, name)?,
            destination: loader.client(name, self.cluster.as_ref())?.admin(),
            topics,
            groups: Selection { include, exclude: self.exclude_groups.clone() },
            registry: registry.transpose()?,
            rate: rate.map(RateLimit::new),
            behind_max: loader.behind_max(&self.behind_max)?,
        })
    }

    fn source(&self, loader: &Loader<'_>, name: &Spanned<String>) -> Result<Source, Error> {
        let source = &self.source;
        let Some(bootstrap) = loader.addresses(source)? else {
            return Err(loader.error(name, "source needs bootstrap, such as [\"kafka:9092\"]"));
        };
        if let Some(file) = &source.token_file {
            return Err(loader.error(file, "token_file applies only to a Kontiki cluster"));
        }
        let expected = format!("mechanism must be one of {}", MECHANISMS.join(", "));
        let credentials = match (loader.credentials(source)?, &source.mechanism) {
            (Some((user, password)), Some(given)) => {
                let is_given = |known: &&str| known.eq_ignore_ascii_case(given.get_ref());
                let mechanism = MECHANISMS.into_iter().find(is_given);
                let mechanism = mechanism.ok_or_else(|| loader.error(given, expected))?;
                Some(Credentials { mechanism, user, password })
            }
            (Some(_), None) => return Err(loader.error(name, format!("the source's {expected}"))),
            (None, Some(given)) => return Err(loader.error(given, "mechanism needs user")),
            (None, None) => None,
        };
        let (identity, ca_file) = (loader.identity(source)?, source.ca_file.as_ref());
        let tls = source.uses_tls().then(|| tls::client_config(loader, name, ca_file, identity));
        let allows_plain_text = loader.allows_plain_text(Some(source));
        let connector =
            Connector { tls: tls.transpose()?.map(Arc::new), credentials, allows_plain_text };
        let checked = bootstrap.iter().try_for_each(|address| connector.check_address(address));
        checked.map_err(|reason| loader.error(name, reason))?;
        Ok(Source::new(bootstrap, connector))
    }
}
