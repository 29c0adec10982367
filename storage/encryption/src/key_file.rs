//! The key file: master keys as 64 hexadecimal digits, one on each line. The first one encrypts,
//! and all of them decrypt. Empty lines, and lines that start with `#`, are ignored. The generated
//! comment above a key has its id, which serves as a checksum.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use crate::durable;
use crate::key::{Key, KeyId, from_hex, hex};

/// The maximum size of a key file, so that a wrong path is refused quickly.
const BYTES_MAX: u64 = 64 << 10;
const ID_COMMENT: &str = "# Kontiki master key ";

/// The master keys of a key file. There is at least one.
#[derive(Debug, Clone)]
pub struct KeyFile(Vec<Key>);

/// The reason why a key file cannot be used. It never contains the file's text.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    /// The file cannot be read or written.
    #[error("key file {path:?}: {reason}")]
    Io {
        /// The key file.
        path: PathBuf,
        /// The underlying error.
        reason: io::Error,
    },
    /// The file has something other than keys, or no key.
    #[error(
        "key file {path:?} {reason}: each key is a line of 64 hexadecimal digits, as written by \
         `kontiki key generate`"
    )]
    Invalid {
        /// The key file.
        path: PathBuf,
        /// The problem.
        reason: String,
    },
    /// The key that encrypts is not the one that its comment names.
    #[error(
        "key file {path:?} has a mistyped key on line {line}: its id is {found}, but its comment \
         says {expected}. Copy the key again, and keep this one below it if data already uses \
         {found}. If the key is right, delete the comment"
    )]
    Mistyped {
        /// The key file.
        path: PathBuf,
        /// The line of the key.
        line: usize,
        /// The id of the key.
        found: KeyId,
        /// The id in the comment.
        expected: KeyId,
    },
}

fn failed(path: &Path) -> impl Fn(io::Error) -> KeyFileError {
    move |reason| KeyFileError::Io { path: path.to_owned(), reason }
}

fn read_bytes(path: &Path) -> Result<Vec<u8>, KeyFileError> {
    let (file, mut bytes) = (File::open(path).map_err(failed(path))?, Vec::new());
    file.take(BYTES_MAX + 1).read_to_end(&mut bytes).map_err(failed(path))?;
    if bytes.len() as u64 > BYTES_MAX {
        let reason = format!("is larger than {BYTES_MAX} bytes");
        return Err(KeyFileError::Invalid { path: path.to_owned(), reason });
    }
    Ok(bytes)
}

/// Reads a file only for its keys, so its comments may be in any encoding.
fn read(path: &Path) -> Result<String, KeyFileError> {
    Ok(kontiki_text::decode_lossy(&read_bytes(path)?).into_owned())
}

impl KeyFile {
    /// Reads a key file whose first key is about to encrypt.
    ///
    /// # Errors
    /// The file is unreadable or invalid, or that key is mistyped.
    pub fn load_to_encrypt(path: &Path) -> Result<Self, KeyFileError> {
        Self::parse_to_encrypt(path, &read(path)?)
    }

    fn parse_to_encrypt(path: &Path, text: &str) -> Result<Self, KeyFileError> {
        let keys = Self::parse(path, text)?;
        let is_comment = |line: &&str| line.is_empty() || line.starts_with('#');
        let comments = Vec::from_iter(text.lines().map(str::trim).take_while(is_comment));
        // A key that is commented out takes its id with it.
        let is_key = |line: &str| from_hex(line.trim_start_matches('#').trim()).map(Key).is_some();
        let mut own = comments.iter().rev().take_while(|line| !is_key(line));
        let expected = own.find_map(|line| from_hex(line.strip_prefix(ID_COMMENT)?.get(..16)?));
        let (line, found) = (comments.len() + 1, keys.primary().id());
        match expected.map(KeyId) {
            // A key that was inserted by hand can separate another one from its comment.
            Some(expected) if keys.0.iter().all(|key| key.id() != expected) => {
                Err(KeyFileError::Mistyped { path: path.to_owned(), line, found, expected })
            }
            Some(_) | None => Ok(keys),
        }
    }

    /// Reads a key file for decryption. It accepts a mistyped key, because data may depend on it.
    pub fn load(path: &Path) -> Result<Self, KeyFileError> {
        Self::parse(path, &read(path)?)
    }

    fn parse(path: &Path, text: &str) -> Result<Self, KeyFileError> {
        let invalid = |reason| KeyFileError::Invalid { path: path.to_owned(), reason };
        let mut keys = Vec::new();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if !line.is_empty() && !line.starts_with('#') {
                let key = from_hex(line).map(Key);
                keys.push(key.ok_or_else(|| invalid(format!("has no key on line {number}")))?);
            }
        }
        if keys.is_empty() { Err(invalid("has no key".to_owned())) } else { Ok(Self(keys)) }
    }

    /// Returns the lines of a key file for `key`. They are secret.
    pub fn text(key: &Key) -> String {
        format!("{ID_COMMENT}{}\n{}\n", key.id(), hex(&key.0))
    }

    /// Creates a key file with a new key.
    ///
    /// # Errors
    /// The file exists, or cannot be written.
    pub fn create(path: &Path) -> Result<Self, KeyFileError> {
        let key = Key::generate();
        durable::create(path, Self::text(&key).as_bytes()).map_err(failed(path))?;
        Ok(Self(vec![key]))
    }

    /// Puts a new key before those of a key file.
    ///
    /// # Errors
    /// The file is unreadable or invalid, or cannot be replaced.
    pub fn rotate(path: &Path) -> Result<Self, KeyFileError> {
        // A symbolic link must keep leading to the keys.
        let path = &path.canonicalize().map_err(failed(path))?;
        // The comments are written back, so all of the file must be readable.
        let bytes = read_bytes(path)?;
        let old = kontiki_text::decode(&bytes).map_err(io::Error::other).map_err(failed(path))?;
        Self::parse_to_encrypt(path, &old)?;
        let text = Self::text(&Key::generate()) + &old;
        if text.len() as u64 > BYTES_MAX {
            let reason = format!("would exceed {BYTES_MAX} bytes; remove unused keys");
            return Err(KeyFileError::Invalid { path: path.to_owned(), reason });
        }
        durable::replace(path, text.as_bytes()).map_err(failed(path))?;
        Self::parse(path, &text)
    }

    /// Appends the keys of another file.
    #[must_use]
    pub fn chain(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }

    /// Returns the key that encrypts.
    pub fn primary(&self) -> &Key {
        &self.0[0]
    }

    /// Returns the key whose id is written like this.
    pub fn find(&self, id: &str) -> Option<&Key> {
        self.0.iter().find(|key| key.id().to_string() == id)
    }

    /// Returns the ids of all keys, for a message.
    pub fn ids(&self) -> String {
        Vec::from_iter(self.0.iter().map(|key| key.id().to_string())).join(", ")
    }
}

impl From<Key> for KeyFile {
    fn from(key: Key) -> Self {
        Self(vec![key])
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_file_is_never_overwritten_and_rotation_keeps_its_keys_and_permissions() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys");
        let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        let first = KeyFile::create(&path).unwrap();
        assert_eq!(mode(), 0o600);
        assert!(KeyFile::create(&path).is_err());
        fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
        let second = KeyFile::rotate(&path).unwrap();
        let expected = [second.primary().clone(), first.primary().clone()];
        assert_eq!((&KeyFile::load(&path).unwrap().0[..], mode()), (&expected[..], 0o640));
        assert_ne!(expected[0], expected[1]);
    }

    #[test]
    fn a_mistyped_key_decrypts_but_never_encrypts() {
        let dir = tempfile::tempdir().unwrap();
        let (path, text) = (dir.path().join("keys"), KeyFile::text(&Key([0xab; 32])));
        fs::write(&path, text.replace("\nab", "\n\nac")).unwrap();
        assert!(KeyFile::load(&path).is_ok());
        for refused in [KeyFile::load_to_encrypt(&path), KeyFile::rotate(&path)] {
            assert!(matches!(refused, Err(KeyFileError::Mistyped { line: 3, .. })), "{refused:?}");
        }
        let other = "cd".repeat(32);
        let inserted = text.replace("\nab", &format!("\n{other}\nab"));
        for edited in [inserted, text.replace("\nab", "\n#ab") + &other, other] {
            fs::write(&path, edited).unwrap();
            assert_eq!(KeyFile::load_to_encrypt(&path).unwrap().primary(), &Key([0xcd; 32]));
        }
    }

    #[test]
    fn a_file_may_be_in_utf_16() {
        let dir = tempfile::tempdir().unwrap();
        let (path, key) = (dir.path().join("keys"), Key::generate());
        let text = format!("\u{feff}{}", KeyFile::text(&key));
        fs::write(&path, Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
        assert_eq!(KeyFile::load_to_encrypt(&path).unwrap().0, [key]);
    }

    #[test]
    fn a_file_with_a_utf8_byte_order_mark_can_be_rotated() {
        let dir = tempfile::tempdir().unwrap();
        let (path, key) = (dir.path().join("keys"), Key::generate());
        fs::write(&path, format!("\u{feff}{}", KeyFile::text(&key))).unwrap();
        assert_eq!(KeyFile::load_to_encrypt(&path).unwrap().primary(), &key);
        KeyFile::rotate(&path).unwrap();
        assert_eq!(KeyFile::load(&path).unwrap().0[1], key);
    }

    #[test]
    fn a_comment_in_another_encoding_is_ignored_but_never_rewritten() {
        let dir = tempfile::tempdir().unwrap();
        let (path, key) = (dir.path().join("keys"), Key::generate());
        let bytes = [&b"# Schl\xfcssel\n"[..], KeyFile::text(&key).as_bytes()].concat();
        fs::write(&path, &bytes).unwrap();
        assert_eq!(KeyFile::load_to_encrypt(&path).unwrap().0, [key]);
        let error = KeyFile::rotate(&path).unwrap_err().to_string();
        assert!(error.ends_with("line 1 is not UTF-8: save it as UTF-8"), "{error}");
        assert_eq!(fs::read(&path).unwrap(), bytes);
    }

    #[test]
    fn an_invalid_line_is_named_but_not_shown() {
        let parse = |text: &str| KeyFile::parse(Path::new("keys"), text);
        let key = "Ab".repeat(32);
        assert_eq!(parse(&format!("# comment\r\n\r\n {key} \r\n")).unwrap().0, [Key([0xab; 32])]);
        for line in [&key[1..], &key[2..], &format!("{key}00"), &format!("+{}", &key[1..])] {
            let error = parse(&format!("{key}\n{line}")).unwrap_err().to_string();
            assert!(error.contains("line 2") && !error.contains("AbAb"), "{error}");
        }
        assert!(parse("# comment").is_err());
        assert!(KeyFile::load(Path::new("/dev/zero")).unwrap_err().to_string().contains("65536"));
    }
}
