//! Reads a link file. Every error names the line, and is found before any link runs.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kontiki_client::{Client, Options, Security};
use serde::Deserialize;
use toml::Spanned;

use crate::{Error, Kind, Link, Links, Port, kafka, push, standby};

/// The default port of a running process's status and metrics.
const PORT: u16 = 9690;
const NAME_BYTES_MAX: usize = 64;
/// Maximum size of the link file, and of the files that it names.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// A link retries by itself, and shows a failure in its status after this time.
const RETRY_TIMEOUT_MS: u64 = 10_000;

/// The cluster of the links that name none: that of the command line's flags.
#[derive(Debug, Clone)]
pub struct Defaults {
    /// Addresses of nodes.
    pub bootstrap: Vec<String>,
    /// TLS and credentials.
    pub security: Security,
}

type Sections<T> = BTreeMap<Spanned<String>, T>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    listen: Option<SocketAddr>,
    #[serde(default)]
    push: Sections<push::Section>,
    #[serde(default)]
    kafka: Sections<kafka::Section>,
    #[serde(default)]
    standby: Sections<standby::Section>,
}

/// The address of a Kontiki or Kafka cluster, and the way to log in.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Connection {
    pub bootstrap: Option<Spanned<Vec<String>>>,
    /// `false` allows credentials in plain text beyond loopback.
    tls: Option<bool>,
    pub ca_file: Option<Spanned<PathBuf>>,
    cert_file: Option<Spanned<PathBuf>>,
    key_file: Option<Spanned<PathBuf>>,
    user: Option<Spanned<String>>,
    password_file: Option<Spanned<PathBuf>>,
    /// Only for Kontiki.
    pub token_file: Option<Spanned<PathBuf>>,
    /// Only for Kafka.
    pub mechanism: Option<Spanned<String>>,
}

impl Connection {
    pub(crate) fn uses_tls(&self) -> bool {
        self.tls == Some(true) || self.ca_file.is_some() || self.cert_file.is_some()
    }
}

/// The file that is being loaded.
pub(crate) struct Loader<'a> {
    path: &'a Path,
    text: &'a str,
    defaults: &'a Defaults,
    /// The connections to Kontiki clusters that have been loaded.
    clusters: RefCell<Vec<Defaults>>,
}

pub(crate) fn load(path: &Path, defaults: &Defaults, only: Option<&str>) -> Result<Links, Error> {
    let text = read_text(path).map_err(Error::Config)?;
    let loader = Loader { path, text: &text, defaults, clusters: RefCell::default() };
    let file: File = toml::from_str(&text).map_err(|error| {
        loader.error_at(error.span().map_or(0, |span| span.start), error.message())
    })?;
    let names = file.push.keys().chain(file.kafka.keys()).chain(file.standby.keys());
    let mut known: Vec<&str> = Vec::new();
    for name in names {
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        let text = name.get_ref();
        if !(1..=NAME_BYTES_MAX).contains(&text.len()) || !text.bytes().all(is_valid) {
            let expected = format!("1 to {NAME_BYTES_MAX} characters from a-z A-Z 0-9 _ -");
            return Err(loader.error(name, format!("a link's name must have {expected}")));
        }
        if known.contains(&text.as_str()) {
            return Err(loader.error(name, format!("another link is named {text}: rename one")));
        }
        known.push(text);
    }
    let is_wanted = |name: &Spanned<String>| only.is_none_or(|only| only == name.get_ref());
    let mut links = Vec::new();
    let mut add =
        |name: &Spanned<String>, kind| links.push(Link { name: name.get_ref().clone(), kind });
    for (name, section) in file.push.iter().filter(|(name, _)| is_wanted(name)) {
        add(name, Kind::Push(Arc::new(section.load(&loader, name)?)));
    }
    for (name, section) in file.kafka.iter().filter(|(name, _)| is_wanted(name)) {
        add(name, Kind::Kafka(Arc::new(section.load(&loader, name)?)));
    }
    for (name, section) in file.standby.iter().filter(|(name, _)| is_wanted(name)) {
        add(name, Kind::Standby(Arc::new(section.load(&loader, name)?)));
    }
    if links.is_empty() {
        let path = path.display();
        return Err(Error::Config(match only.filter(|_| !known.is_empty()) {
            Some(name) => format!("{path} has no link {name}: use one of {}", known.join(", ")),
            None => format!("{path} has no links: add [push.NAME], [kafka.NAME] or [standby.NAME]"),
        }));
    }
    let address = file.listen.unwrap_or((Ipv4Addr::LOCALHOST, PORT).into());
    Ok(Links { port: Port::new(address, loader.clusters.take()), links })
}

pub(crate) fn read_text(path: &Path) -> Result<String, String> {
    let failed = |error: &dyn Display| format!("failed to read {}: {error}", path.display());
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path).map_err(|error| failed(&error))?;
    let read =
        std::io::Read::read_to_end(&mut std::io::Read::take(file, FILE_BYTES_MAX), &mut bytes);
    if read.map_err(|error| failed(&error))? as u64 == FILE_BYTES_MAX {
        return Err(failed(&"it has 4 MiB or more"));
    }
    Ok(kontiki_text::decode(&bytes).map_err(|error| failed(&error))?.into_owned())
}

impl Loader<'_> {
    fn error_at(&self, position: usize, message: impl Display) -> Error {
        let line = self.text.bytes().take(position).filter(|byte| *byte == b'\n').count() + 1;
        Error::Config(format!("{}, line {line}: {message}", self.path.display()))
    }

    /// Returns an error about the line of `value`.
    pub(crate) fn error<T>(&self, value: &Spanned<T>, message: impl Display) -> Error {
        self.error_at(value.span().start, message)
    }

    /// Resolves a path against the directory of the file.
    pub(crate) fn resolve(&self, path: &Path) -> PathBuf {
        self.path.parent().unwrap_or(Path::new("")).join(path)
    }

    pub(crate) fn read(&self, path: &Spanned<PathBuf>) -> Result<String, Error> {
        read_text(&self.resolve(path.get_ref())).map_err(|error| self.error(path, error))
    }

    /// Returns the first line of a file.
    pub(crate) fn secret(&self, path: &Spanned<PathBuf>) -> Result<String, Error> {
        let line = self.read(path)?.lines().next().unwrap_or_default().to_owned();
        let is_empty = || format!("the first line of {} is empty", path.get_ref().display());
        if line.is_empty() { Err(self.error(path, is_empty())) } else { Ok(line) }
    }

    pub(crate) fn number(
        &self,
        (name, value): (&str, &Option<Spanned<u64>>),
        range: RangeInclusive<u64>,
    ) -> Result<Option<u64>, Error> {
        match value {
            Some(value) if !range.contains(value.get_ref()) => {
                let (low, high) = range.into_inner();
                Err(self.error(value, format!("{name} must be from {low} to {high}")))
            }
            _ => Ok(value.as_ref().map(|value| *value.get_ref())),
        }
    }

    /// Parses a duration such as `30s`, which must be in a range of milliseconds.
    pub(crate) fn duration(
        &self,
        (name, value): (&str, &Option<Spanned<String>>),
        range_ms: RangeInclusive<u64>,
    ) -> Result<Option<Duration>, Error> {
        let Some(value) = value else { return Ok(None) };
        let [low, high] = [*range_ms.start(), *range_ms.end()].map(Duration::from_millis);
        let parsed = humantime::parse_duration(value.get_ref()).ok();
        parsed.filter(|it| (low..=high).contains(it)).map(Some).ok_or_else(|| {
            let [low, high] = [low, high].map(humantime::format_duration);
            self.error(value, format!("{name} must be a duration from {low} to {high}"))
        })
    }

    /// Parses the setting `behind_max`, which all links have.
    pub(crate) fn behind_max(&self, value: &Option<Spanned<String>>) -> Result<Duration, Error> {
        let parsed = self.duration(("behind_max", value), 1_000..=30 * 86_400_000)?;
        Ok(parsed.unwrap_or(Duration::from_secs(15 * 60)))
    }

    /// Returns a user and its password.
    pub(crate) fn login(
        &self,
        user: &Option<Spanned<String>>,
        password_file: &Option<Spanned<PathBuf>>,
    ) -> Result<Option<(String, String)>, Error> {
        match (user, password_file) {
            (Some(user), Some(file)) => Ok(Some((user.get_ref().clone(), self.secret(file)?))),
            (Some(user), None) => Err(self.error(user, "user needs password_file")),
            (None, Some(file)) => Err(self.error(file, "password_file needs user")),
            (None, None) => Ok(None),
        }
    }

    pub(crate) fn credentials(&self, of: &Connection) -> Result<Option<(String, String)>, Error> {
        self.login(&of.user, &of.password_file)
    }

    /// Whether credentials may go to another machine without TLS. The command line decides unless
    /// the file does.
    pub(crate) fn allows_plain_text(&self, of: Option<&Connection>) -> bool {
        let tls = of.and_then(|it| it.tls);
        tls.map_or_else(|| self.defaults.security.allows_plain_text(), |tls| !tls)
    }

    /// Returns the files of a client certificate and of its key.
    pub(crate) fn identity<'a>(
        &self,
        of: &'a Connection,
    ) -> Result<Option<[&'a Spanned<PathBuf>; 2]>, Error> {
        match (&of.cert_file, &of.key_file) {
            (Some(certificate), Some(key)) => Ok(Some([certificate, key])),
            (Some(certificate), None) => Err(self.error(certificate, "cert_file needs key_file")),
            (None, Some(key)) => Err(self.error(key, "key_file needs cert_file")),
            (None, None) => Ok(None),
        }
    }

    /// Returns the addresses of a connection, if it has any.
    pub(crate) fn addresses(&self, of: &Connection) -> Result<Option<Vec<String>>, Error> {
        let Some(addresses) = &of.bootstrap else { return Ok(None) };
        let options = Options { bootstrap: addresses.get_ref().clone(), ..Options::default() };
        options.validate().map_err(|error| self.error(addresses, error.message))?;
        Ok(Some(options.bootstrap))
    }

    /// Returns the client of a Kontiki cluster. A connection has only its own credentials.
    pub(crate) fn client(
        &self,
        link: &Spanned<String>,
        connection: Option<&Connection>,
    ) -> Result<Client, Error> {
        let Defaults { mut bootstrap, mut security } = self.defaults.clone();
        if let Some(connection) = connection {
            bootstrap = self.addresses(connection)?.unwrap_or(bootstrap);
            security = self.security(link, connection)?;
        }
        let cluster = Defaults { bootstrap: bootstrap.clone(), security: security.clone() };
        self.clusters.borrow_mut().push(cluster);
        let options =
            Options { bootstrap, retry_timeout_ms: RETRY_TIMEOUT_MS, ..Options::default() };
        Client::secured(options, security).map_err(|error| self.error(link, error.message))
    }

    fn security(&self, link: &Spanned<String>, of: &Connection) -> Result<Security, Error> {
        if let Some(mechanism) = &of.mechanism {
            return Err(self.error(mechanism, "mechanism applies only to a Kafka source"));
        }
        let (mut security, identity) = (Security::default(), self.identity(of)?);
        if of.uses_tls() {
            // The client would find an invalid certificate only when it connects.
            crate::tls::client_config(self, link, of.ca_file.as_ref(), identity)?;
            security = Security::tls();
        }
        security = security.allow_plain_text(self.allows_plain_text(Some(of)));
        if let Some(file) = &of.ca_file {
            security = security.authority(self.read(file)?);
        }
        if let Some([certificate, key]) = identity {
            security = security.certificate(self.read(certificate)?, self.read(key)?);
        }
        match (self.credentials(of)?, &of.token_file) {
            (Some(_), Some(file)) => Err(self.error(file, "set either user or token_file")),
            (Some((user, password)), None) => Ok(security.password(&user, &password)),
            (None, Some(file)) => security
                .token_file(self.resolve(file.get_ref()))
                .map_err(|error| self.error(file, error.message)),
            (None, None) => Ok(security),
        }
    }
}

#[cfg(test)]
mod tests;
