//! Loads the administrator, metrics token and JWKS files, and reloads them when they change.
//!
//! Removing a credential from its file must revoke it. Each file is therefore loaded on its own,
//! an invalid line does not keep the former lines valid, and a missing file counts as empty.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;

use jsonwebtoken::jwk::Jwk;
use kontiki_state::catalog::access::Password;

use crate::keys::parse_keys;
use crate::password::PASSWORD_BYTES_MIN;
use crate::{Options, password};

/// The parsed contents of the files.
#[derive(Clone, Default)]
pub(crate) struct Secrets {
    administrators: BTreeMap<String, Administrator>,
    metrics_tokens: Vec<String>,
    /// The keys of the issuers that have a file, by name.
    pub(crate) signing_keys: BTreeMap<String, Vec<Jwk>>,
}

/// An entry of the administrator file.
#[derive(Clone)]
struct Administrator {
    password: String,
    /// SCRAM keys derived from the password, in the same form as for cluster users.
    keys: Password,
}

/// The purpose of a file.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Administrators,
    MetricsTokens,
    /// The keys of the issuer with this name.
    Keys(String),
}

/// The last read contents of each file, kept to detect changes.
#[derive(Default)]
pub(crate) struct SecretFiles(BTreeMap<Source, Loaded>);

struct Loaded {
    /// `None` if the file is missing.
    contents: Option<Vec<u8>>,
    parsed: Result<(), String>,
}

impl SecretFiles {
    /// Updates `secrets` from the files that have changed. Returns whether any has, and the first
    /// reason for which a file is unreadable or invalid.
    pub(crate) fn load(
        &mut self,
        options: &Options,
        secrets: &mut Secrets,
    ) -> (bool, Result<(), String>) {
        let (mut has_changed, mut result) = (false, Ok(()));
        for (source, setting, path) in sources(options) {
            let at = |why: &str| format!("access.{setting} = {}: {why}", path.display());
            let contents = match std::fs::read(&path) {
                Ok(bytes) => Some(bytes),
                Err(error) => {
                    result = result.and(Err(at(&format!("failed to read it: {error}"))));
                    // Other errors, such as too many open files, say nothing about the file.
                    if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) {
                        continue;
                    }
                    None
                }
            };
            if self.0.get(&source).is_none_or(|known| known.contents != contents) {
                let parsed = secrets.replace(&source, contents.as_deref(), options);
                let parsed = parsed.map_err(|why| at(&why));
                self.0.insert(source.clone(), Loaded { contents, parsed });
                has_changed = true;
            }
            result = result.and(self.0[&source].parsed.clone());
        }
        (has_changed, result)
    }
}

/// Returns the configured files, each with the name of its setting.
fn sources(options: &Options) -> Vec<(Source, String, PathBuf)> {
    let keys = options.all_issuers().into_iter().map(|(name, issuer)| {
        let section = if name.is_empty() { String::new() } else { format!("issuers.{name}.") };
        (Source::Keys(name), format!("{section}jwks_file"), issuer.jwks_file)
    });
    let others = [
        (Source::Administrators, "administrator_file".into(), options.administrator_file.clone()),
        (Source::MetricsTokens, "metrics_token_file".into(), options.metrics_token_file.clone()),
    ];
    let all = others.into_iter().chain(keys);
    all.filter_map(|(source, setting, path)| Some((source, setting, path?))).collect()
}

impl Options {
    /// Reads and parses the administrator, metrics token and JWKS files.
    pub fn check_files(&self) -> Result<(), String> {
        SecretFiles::default().load(self, &mut Secrets::default()).1
    }
}

/// Passes each line that is neither blank nor a comment to `add`, which says whether it is valid.
/// The error names the first invalid line, and does not quote it, because it contains a secret.
fn read_lines(file: &[u8], form: &str, mut add: impl FnMut(&str) -> bool) -> Result<(), String> {
    let text = kontiki_text::decode(file)?;
    let lines = text.lines().map(|line| line.trim_end_matches('\r'));
    let mut result = Ok(());
    for (number, line) in (1..).zip(lines) {
        if !line.trim().is_empty() && !line.trim_start().starts_with('#') && !add(line) {
            let reason =
                format!("line {number} must be {form} of at least {PASSWORD_BYTES_MIN} bytes");
            result = result.and(Err(reason));
        }
    }
    result
}

/// Parses `name:password`.
fn parse_administrator(line: &str) -> Option<(&str, &str)> {
    let (name, password) = line.split_once(':')?;
    if password.starts_with("//") || line.starts_with("system:serviceaccount:") {
        tracing::warn!(
            name,
            "a name in access.administrator_file ends at the first colon, and the rest is the \
             password; to make a service account or SPIFFE ID an administrator, remove the line \
             and run `kontiki user create NAME --role administrator`"
        );
    }
    (!name.is_empty() && password.len() >= PASSWORD_BYTES_MIN).then_some((name, password))
}

impl Secrets {
    /// Replaces the secrets of one source with the valid entries of its file, if there is a file.
    fn replace(
        &mut self,
        source: &Source,
        file: Option<&[u8]>,
        options: &Options,
    ) -> Result<(), String> {
        match source {
            Source::Administrators => {
                self.administrators.clear();
                read_lines(file.unwrap_or_default(), "name:password, with a password", |line| {
                    let Some((name, text)) = parse_administrator(line) else { return false };
                    let keys = password::new(text, options.password_iterations);
                    let entry = Administrator { password: text.to_owned(), keys };
                    self.administrators.insert(name.to_owned(), entry);
                    true
                })
            }
            Source::MetricsTokens => {
                self.metrics_tokens.clear();
                read_lines(file.unwrap_or_default(), "a token", |line| {
                    let is_valid = line.trim().len() >= PASSWORD_BYTES_MIN;
                    self.metrics_tokens.extend(is_valid.then(|| line.trim().to_owned()));
                    is_valid
                })
            }
            // A JWKS that is only partly written must not end the logins of all tokens.
            Source::Keys(name) => {
                let parse = |file: &[u8]| parse_keys(kontiki_text::decode(file)?.as_bytes());
                let keys = file.map(parse).transpose()?.unwrap_or_default();
                self.signing_keys.insert(name.clone(), keys);
                Ok(())
            }
        }
    }

    pub(crate) fn is_metrics_token(&self, given: &str) -> bool {
        let matches = |it: &String| password::constant_time_eq(it.as_bytes(), given.as_bytes());
        self.metrics_tokens.iter().any(matches)
    }

    /// Returns whether `given` is the password of `name`, or `None` if the file has no such name.
    pub(crate) fn verify_administrator(&self, name: &str, given: &str) -> Option<bool> {
        let known = self.administrators.get(name)?;
        Some(password::constant_time_eq(known.password.as_bytes(), given.as_bytes()))
    }

    /// Returns an administrator's password.
    pub(crate) fn password(&self, name: &str) -> Option<&str> {
        self.administrators.get(name).map(|known| known.password.as_str())
    }

    /// Returns an administrator's SCRAM keys.
    pub(crate) fn keys(&self, name: &str) -> Option<&Password> {
        self.administrators.get(name).map(|known| &known.keys)
    }

    /// Returns the names in the administrator file, sorted.
    pub(crate) fn administrator_names(&self) -> impl Iterator<Item = &String> {
        self.administrators.keys()
    }

    /// Whether the administrator file lists `name`.
    pub(crate) fn is_administrator(&self, name: &str) -> bool {
        self.administrators.contains_key(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_valid_lines_of_the_current_file_are_administrators() {
        let dir = tempfile::tempdir().unwrap();
        let (path, keys) = (dir.path().join("administrator"), dir.path().join("jwks"));
        let (administrator_file, jwks_file) = (Some(path.clone()), Some(keys.clone()));
        let options = Options { administrator_file, jwks_file, ..Options::default() };
        std::fs::write(&keys, r#"{"keys": []}"#).unwrap();
        let (mut files, mut secrets) = (SecretFiles::default(), Secrets::default());
        let mut load = |contents: Option<&[u8]>| {
            match contents {
                Some(contents) => std::fs::write(&path, contents).unwrap(),
                None => std::fs::remove_file(&path).unwrap(),
            }
            let (has_changed, result) = files.load(&options, &mut secrets);
            let entries = secrets.administrators.iter();
            let entries = entries.map(|(name, it)| format!("{name}:{}", it.password));
            (has_changed, entries.collect::<Vec<_>>().join(","), result.err().unwrap_or_default())
        };
        let file = "\u{feff}# ann:correct horse\r\nroot:correct #horse\r\n\n";
        for has_changed in [true, false] {
            let expected = (has_changed, "root:correct #horse".to_owned(), String::new());
            assert_eq!(load(Some(file.as_bytes())), expected);
        }
        let (_, names, error) = load(Some(b"bob:short\nann:correct horse"));
        assert_eq!(names, "ann:correct horse");
        assert!(error.contains("line 1") && !error.contains("short"), "{error}");
        assert_eq!(load(Some(b" # nobody\n")), (true, String::new(), String::new()));
        let utf16 = "\u{feff}ann:correct horse\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        assert_eq!(load(Some(&utf16.collect::<Vec<u8>>())).1, "ann:correct horse");
        let (_, names, error) = load(Some(b"ann:correct horse\nbob:Gr\xfc\xdfe und mehr"));
        assert!(names.is_empty() && error.contains("line 2 is not UTF-8"), "{error}");
        std::fs::write(&keys, "{").unwrap();
        let (_, names, error) = load(Some(b"bob:correct horse"));
        assert_eq!(names, "bob:correct horse", "another invalid file delays no change");
        assert!(error.contains("access.jwks_file"), "{error}");
        let (_, names, error) = load(None);
        assert!(names.is_empty() && error.contains("access.administrator_file"), "{error}");
    }
}
