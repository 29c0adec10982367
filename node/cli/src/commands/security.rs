//! TLS and authentication flags of client commands.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use clap::Args;
use kontiki_client::Security;
use serde::{Deserialize, Serialize};

use super::CommandError;

/// TLS and authentication flags. A profile stores them under their field names.
#[derive(Clone, Default, Args, Serialize, Deserialize)]
#[serde(default)]
#[command(next_help_heading = "Security")]
pub struct SecurityArgs {
    /// Connect with TLS; implied by any --tls-* flag, and by a login on another machine
    #[arg(long, global = true, hide_short_help = true, env = "KONTIKI_TLS")]
    pub(crate) tls: bool,
    /// Allow sending a password or token to another machine without TLS; KONTIKI_TLS=false does the
    /// same
    #[arg(long, global = true, hide_short_help = true)]
    // In a profile, `tls = false` is merely the default.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) allow_plain_text: bool,
    /// CA certificate for verifying the nodes, in PEM format [default: the system's trust store]
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        env = "KONTIKI_TLS_CA",
        value_name = "FILE"
    )]
    tls_ca: Option<PathBuf>,
    /// Client certificate for authentication, in PEM format
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        env = "KONTIKI_TLS_CERT",
        value_name = "FILE",
        requires = "tls_key"
    )]
    tls_cert: Option<PathBuf>,
    /// Private key of the client certificate, in PEM format
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        env = "KONTIKI_TLS_KEY",
        value_name = "FILE",
        requires = "tls_cert"
    )]
    tls_key: Option<PathBuf>,
    /// Server name to verify in node certificates, if it differs from the host name in the address
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        env = "KONTIKI_TLS_NAME",
        value_name = "NAME"
    )]
    tls_name: Option<String>,
    /// User name or access key id to authenticate with
    #[arg(long, global = true, hide_short_help = true, env = "KONTIKI_USER", value_name = "NAME")]
    user: Option<String>,
    /// File with the password or access key secret; alternatively, set KONTIKI_PASSWORD to the
    /// password itself
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        env = "KONTIKI_PASSWORD_FILE",
        value_name = "FILE"
    )]
    password_file: Option<PathBuf>,
    /// File with a bearer token; reloaded when it changes
    #[arg(
        long,
        global = true,
        hide_short_help = true,
        env = "KONTIKI_TOKEN_FILE",
        value_name = "FILE",
        conflicts_with = "user"
    )]
    token_file: Option<PathBuf>,
}

impl std::fmt::Debug for SecurityArgs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SecurityArgs").field("user", &self.user).finish_non_exhaustive()
    }
}

impl SecurityArgs {
    /// Keeps only the flags whose names are selected.
    pub(crate) fn filter(self, is_selected: impl Fn(&str) -> bool) -> Self {
        let has_certificate = is_selected("--tls-cert") || is_selected("--tls-key");
        Self {
            tls: self.tls && is_selected("--tls"),
            allow_plain_text: self.allow_plain_text && is_selected("--allow-plain-text"),
            tls_ca: self.tls_ca.filter(|_| is_selected("--tls-ca")),
            tls_cert: self.tls_cert.filter(|_| has_certificate),
            tls_key: self.tls_key.filter(|_| has_certificate),
            tls_name: self.tls_name.filter(|_| is_selected("--tls-name")),
            user: self.user.filter(|_| is_selected("--user")),
            password_file: self.password_file.filter(|_| is_selected("--password-file")),
            token_file: self.token_file.filter(|_| is_selected("--token-file")),
        }
    }

    /// Fills in the missing flags. Another user or a token replaces the whole login of `defaults`.
    pub(super) fn or(self, mut defaults: Self) -> Self {
        if self.token_file.is_some() || self.has_user() && self.user != defaults.user {
            (defaults.user, defaults.password_file, defaults.token_file) = (None, None, None);
        }
        Self {
            tls: self.tls || defaults.tls,
            allow_plain_text: self.allow_plain_text || defaults.allow_plain_text,
            tls_ca: self.tls_ca.or(defaults.tls_ca),
            tls_cert: self.tls_cert.or(defaults.tls_cert),
            tls_key: self.tls_key.or(defaults.tls_key),
            tls_name: self.tls_name.or(defaults.tls_name),
            user: self.user.or(defaults.user),
            password_file: self.password_file.or(defaults.password_file),
            token_file: self.token_file.or(defaults.token_file),
        }
    }

    pub(super) fn has_user(&self) -> bool {
        self.user.is_some()
    }

    /// Returns the paths of all files, without `-` for standard input.
    pub(super) fn files(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let Self { tls_ca, tls_cert, tls_key, password_file, token_file, .. } = self;
        let paths = [tls_ca, tls_cert, tls_key, password_file, token_file].into_iter().flatten();
        paths.filter(|path| path.as_os_str() != "-")
    }

    /// Returns the reason why these settings of a profile cannot be used together.
    pub(super) fn inconsistency(&self) -> Option<&'static str> {
        if self.tls_cert.is_some() != self.tls_key.is_some() {
            Some("tls_cert and tls_key must be set together")
        } else if self.has_user() && self.token_file.is_some() {
            Some("set either user or token_file")
        } else if !self.has_user() && self.password_file.is_some() {
            Some("password_file requires user")
        } else {
            None
        }
    }

    /// Loads the certificates and credentials that the flags refer to.
    ///
    /// # Errors
    /// A file cannot be read, or `--user` is set without a password.
    pub(crate) fn load(&self) -> Result<Security, CommandError> {
        let encrypted = self.tls || self.tls_ca.is_some() || self.tls_cert.is_some();
        let mut security = if encrypted || self.tls_name.is_some() {
            Security::tls()
        } else {
            Security::default()
        };
        security = security.allow_plain_text(self.allow_plain_text);
        if let Some(path) = &self.tls_ca {
            security = security.authority_file(path)?;
        }
        if let (Some(certificate), Some(key)) = (&self.tls_cert, &self.tls_key) {
            security = security.certificate_files(certificate, key)?;
        }
        if let Some(name) = &self.tls_name {
            security = security.server_name(name);
        }
        if let Some(path) = &self.token_file {
            security = security.token_file(path)?;
        }
        if let Some(user) = &self.user {
            security = security.password(user, &self.password(user)?);
        }
        Ok(security)
    }

    fn password(&self, user: &str) -> Result<String, CommandError> {
        if user.contains(':') {
            return Err(CommandError::usage(format!(
                "user {user:?} has no password, because its name contains a colon: use a token, a \
                 certificate or an access key"
            )));
        }
        if let Some(path) = &self.password_file {
            return read_password(path);
        }
        std::env::var("KONTIKI_PASSWORD").map_err(|_| {
            let message = format!(
                "password required for user {user}: use --password-file FILE or set \
                 KONTIKI_PASSWORD"
            );
            CommandError::usage(message)
        })
    }
}

/// Reads a password from the first line of a file, or of standard input if `path` is `-`.
pub(super) fn read_password(path: &Path) -> Result<String, CommandError> {
    let bytes = if path == Path::new("-") {
        let mut bytes = Vec::new();
        std::io::stdin().read_to_end(&mut bytes).map(|_| bytes)
    } else {
        std::fs::read(path)
    };
    let read_error = |reason: &dyn std::fmt::Display| {
        let message = format!("failed to read the password from {}: {reason}", path.display());
        CommandError::usage(message)
    };
    let bytes = bytes.map_err(|error| read_error(&error))?;
    let text = kontiki_text::decode(&bytes).map_err(|error| read_error(&error))?;
    let line = text.lines().next().unwrap_or_default();
    if line.is_empty() { Err(read_error(&"the first line is empty")) } else { Ok(line.to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_login_keeps_the_tls_settings_but_not_the_password() {
        let flags = |text: &str| toml::from_str::<SecurityArgs>(text).unwrap();
        let profile = flags("tls_ca = 'ca'\nuser = 'ann'\npassword_file = 'ann'");
        for (given, user, has_password) in [
            ("", Some("ann"), true),
            ("user = 'ann'", Some("ann"), true),
            ("user = 'bob'", Some("bob"), false),
            ("token_file = 'token'", None, false),
        ] {
            let merged = flags(given).or(profile.clone());
            assert_eq!(merged.user.as_deref(), user);
            assert_eq!(merged.password_file.is_some(), has_password, "{given}");
            assert_eq!(merged.tls_ca, profile.tls_ca);
        }
    }

    #[test]
    fn a_profile_allows_plain_text_only_on_purpose() {
        let allows = |text: &str| {
            let profile = toml::from_str::<SecurityArgs>(text).unwrap();
            SecurityArgs::default().or(profile).load().unwrap().allows_plain_text()
        };
        assert!(allows("allow_plain_text = true") && !allows("tls = false"));
    }

    #[test]
    fn a_password_is_the_first_line_of_its_file() {
        let dir = tempfile::tempdir().expect("a temporary directory can be created");
        let path = dir.path().join("password");
        std::fs::write(&path, "\u{feff}correct horse\r\n").unwrap();
        assert_eq!(read_password(&path).expect("the file has a password"), "correct horse");
        let utf16 = "\u{feff}correct horse\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        std::fs::write(&path, utf16.collect::<Vec<u8>>()).unwrap();
        assert_eq!(read_password(&path).expect("UTF-16 is decoded"), "correct horse");
        std::fs::write(&path, "\n").unwrap();
        assert!(
            read_password(&path)
                .expect_err("the password is empty")
                .to_string()
                .contains("password")
        );
    }
}
