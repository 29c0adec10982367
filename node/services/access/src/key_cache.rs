//! Keeps an issuer's public keys in a file, for a node that starts while the issuer is down.
//!
//! The file is only a cache: it is not synced, and one that is unreadable counts as missing.

use std::path::{Path, PathBuf};

use jsonwebtoken::jwk::Jwk;
use serde::{Deserialize, Serialize};

use crate::IssuerOptions;

/// Maximum time between a fetch and a start that uses its keys. A node that was stopped for longer
/// may have missed their withdrawal.
const AGE_MS_MAX: i64 = 24 * 3_600_000;

#[derive(Serialize, Deserialize)]
struct Contents {
    source: String,
    fetched_ms: i64,
    keys: Vec<Jwk>,
}

/// The cache of one issuer. Its methods block.
#[derive(Clone)]
pub(crate) struct KeyCache {
    path: PathBuf,
    /// Identifies the issuer, so that no keys outlast a change of its settings.
    source: String,
}

impl KeyCache {
    pub(crate) fn new(dir: &Path, name: &str, options: &IssuerOptions) -> Self {
        let separator = if name.is_empty() { "" } else { "-" };
        let source = [options.issuer.as_deref(), options.key_source()];
        let source = source.map(Option::unwrap_or_default).join(" ");
        Self { path: dir.join(format!("issuer-keys{separator}{name}.json")), source }
    }

    pub(crate) fn store(self, keys: Vec<Jwk>, fetched_ms: i64) {
        let contents = Contents { source: self.source, fetched_ms, keys };
        let text = serde_json::to_vec(&contents).expect("keys are serializable");
        let draft = self.path.with_extension("tmp");
        let stored = std::fs::write(&draft, text).and_then(|()| std::fs::rename(draft, &self.path));
        if let Err(error) = stored {
            tracing::warn!(%error, path = ?self.path, "failed to cache an issuer's signing keys");
        }
    }

    pub(crate) fn load(self, now_ms: i64) -> Option<Vec<Jwk>> {
        let contents: Contents = serde_json::from_slice(&std::fs::read(self.path).ok()?).ok()?;
        let is_recent = now_ms.saturating_sub(contents.fetched_ms) <= AGE_MS_MAX;
        (is_recent && contents.source == self.source).then_some(contents.keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::parse_keys;

    #[test]
    fn only_recent_keys_of_the_same_issuer_are_loaded() {
        let dir = tempfile::tempdir().unwrap();
        let cache = |url: &str| {
            let options = IssuerOptions { issuer: Some(url.into()), ..IssuerOptions::default() };
            KeyCache::new(dir.path(), "", &options)
        };
        let keys = br#"{"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "a", "x": "AA"}]}"#;
        assert_eq!(cache("https://id").load(0), None);
        cache("https://id").store(parse_keys(keys).unwrap(), 5);
        assert_eq!(cache("https://id").load(5 + AGE_MS_MAX), parse_keys(keys).ok());
        assert_eq!(cache("https://id").load(6 + AGE_MS_MAX), None);
        assert_eq!(cache("https://other").load(5), None);
    }
}
