//! Reads and writes the file of profiles.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::commands::CommandError;
use crate::commands::security::SecurityArgs;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// The contents of the file.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Profiles {
    /// The profile of commands that are given neither a profile nor an address.
    pub(super) default: Option<String>,
    pub(super) profiles: BTreeMap<String, Profile>,
    #[serde(skip)]
    pub(super) path: PathBuf,
}

/// The connection flags for one cluster.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Profile {
    pub(super) bootstrap: Vec<String>,
    /// Whether destructive commands need confirmation.
    pub(super) confirm: bool,
    #[serde(flatten)]
    pub(super) security: SecurityArgs,
}

impl Profile {
    pub(super) fn validate(&self, name: &str) -> Result<(), CommandError> {
        let problem = match self.bootstrap.is_empty() {
            true => Some("it has no address: set one with --bootstrap HOST:PORT"),
            false => self.security.inconsistency(),
        };
        problem.map_or(Ok(()), |text| Err(CommandError::usage(format!("profile {name}: {text}"))))
    }

    pub(super) fn settings(&self) -> toml::Table {
        toml::Table::try_from(self).expect("the profile was read from TOML")
    }

    /// Returns the profile with these settings removed.
    pub(super) fn without(&self, names: &[String]) -> Result<Self, CommandError> {
        let mut settings = self.settings();
        for name in names {
            if settings.remove(&name.replace('-', "_")).is_none() {
                let present = Vec::from_iter(settings.keys().map(String::as_str)).join(", ");
                let text = format!("the profile has no setting {name:?}; it has {present}");
                return Err(CommandError::usage(text));
            }
        }
        Ok(settings.try_into().expect("every setting is optional"))
    }
}

impl Profiles {
    /// Reads the user's file. Without a home directory or a file, there are no profiles.
    pub(super) fn load() -> Result<Self, CommandError> {
        location().map_or_else(|| Ok(Self::default()), Self::read)
    }

    /// Changes the user's file atomically.
    pub(super) fn update(
        change: impl FnOnce(&mut Self) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        let path = location().ok_or_else(|| {
            CommandError::usage("there is no home directory: set KONTIKI_PROFILES_FILE")
        })?;
        let failed = |error| CommandError::from(error).context(path.display());
        let _lock = lock_directory(&path).map_err(failed)?;
        let mut all = Self::read(path.clone())?;
        change(&mut all)?;
        let text = toml::to_string(&all).map_err(|error| CommandError::usage(error.to_string()))?;
        replace(&path, &text).map_err(failed)
    }

    pub(super) fn get(&self, name: &str) -> Result<&Profile, CommandError> {
        self.profiles.get(name).ok_or_else(|| {
            CommandError::not_found(format!(
                "profile {name:?} does not exist in {}: see `kontiki profile list`",
                self.path.display()
            ))
        })
    }

    /// Returns a valid profile, whose paths do not depend on the working directory.
    pub(super) fn resolve(&self, name: &str) -> Result<Profile, CommandError> {
        // Status 3 would tell a script that the command's topic or queue does not exist.
        let found = self.get(name).map_err(|error| CommandError::usage(error.to_string()));
        let mut profile = found?.clone();
        profile.validate(name)?;
        for path in profile.security.files() {
            *path = match path.strip_prefix("~").ok().zip(std::env::home_dir()) {
                Some((rest, home)) => home.join(rest),
                None => self.path.with_file_name(&path),
            };
        }
        Ok(profile)
    }

    fn read(path: PathBuf) -> Result<Self, CommandError> {
        if !path.exists() {
            return Ok(Self { path, ..Self::default() });
        }
        let mut bytes = Vec::new();
        let read =
            File::open(&path).and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        match read.map_err(|error| error.to_string()).and_then(|_| parse(&bytes)) {
            Ok(all) => Ok(Self { path, ..all }),
            Err(reason) => Err(CommandError::usage(reason).context(path.display())),
        }
    }
}

fn location() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
    let path = variable("KONTIKI_PROFILES_FILE").or_else(|| {
        let home = || Some(std::env::home_dir()?.join(".config"));
        Some(variable("XDG_CONFIG_HOME").or_else(home)?.join("kontiki/profiles.toml"))
    })?;
    // An update must replace the target of a symbolic link, not the link.
    path.canonicalize().or_else(|_| std::path::absolute(&path)).ok()
}

fn parse(bytes: &[u8]) -> Result<Profiles, String> {
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(format!("the file of profiles exceeds the limit of {FILE_BYTES_MAX} bytes"));
    }
    let text = kontiki_text::decode(bytes)?;
    // The error's own text would quote the line, in which a user may have put a password.
    toml::from_str(&text).map_err(|error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        format!("line {}: {}", before.filter(|byte| *byte == b'\n').count() + 1, error.message())
    })
}

/// Excludes concurrent updates. The file itself cannot hold the lock, because it is replaced.
fn lock_directory(path: &Path) -> io::Result<File> {
    let directory = path.parent().unwrap_or(path);
    fs::create_dir_all(directory)?;
    let directory = File::open(directory)?;
    // NFS cannot lock a directory. Each update is still atomic there.
    let _ = directory.lock();
    Ok(directory)
}

fn replace(path: &Path, text: &str) -> io::Result<()> {
    let temporary = path.with_extension(format!("{}.tmp", std::process::id()));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    written.and_then(|()| fs::rename(&temporary, path)).inspect_err(|_| {
        let _ = fs::remove_file(&temporary);
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROFILE: &str = "\u{feff}[profiles.a]\r\nbootstrap = ['a:1']\r\n";

    #[test]
    fn a_mistake_is_named_without_quoting_its_line() {
        for line in ["confrim = true", "password = 'secret'"] {
            let error = parse(format!("{PROFILE}{line}").as_bytes()).unwrap_err();
            assert!(error.contains(&line[..7]) && !error.contains("secret"), "{error}");
        }
        let error = parse(format!("{PROFILE}confirm = yes").as_bytes()).unwrap_err();
        assert!(error.starts_with("line 3: "), "{error}");
    }

    #[test]
    fn paths_are_relative_to_the_file_and_incomplete_credentials_are_refused() {
        let resolve = |lines: &str| {
            let all = parse(format!("{PROFILE}{lines}").as_bytes()).unwrap();
            Profiles { path: "/team/profiles.toml".into(), ..all }.resolve("a")
        };
        let settings = resolve("tls_ca = 'tls/ca.pem'\ntoken_file = '/token'").unwrap().settings();
        assert_eq!(settings["tls_ca"].as_str(), Some("/team/tls/ca.pem"));
        assert_eq!(settings["token_file"].as_str(), Some("/token"));
        for lines in ["tls_cert = 'c'", "password_file = 'p'", "user = 'u'\ntoken_file = 't'"] {
            assert_eq!(resolve(lines).unwrap_err().exit, 2, "{lines}");
        }
    }
}
