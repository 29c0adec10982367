//! Authenticates bearer tokens, and follows the signing keys of their issuers.

use std::path::Path;
use std::sync::Arc;

use kontiki_base::{Code, Error, Kind};
use tokio::task::spawn_blocking;

use super::{Authenticator, Login, not_authenticated};
use crate::audit::AuditEvent;
use crate::claims::DENY_ONLY;
use crate::client::Principal;
use crate::credential::Credential;
use crate::key_cache::KeyCache;
use crate::keys::{KEY_TYPES, parse_keys};
use crate::roles::LoginKind;

/// Precedes the reason for which a token is refused.
pub(super) const INVALID_TOKEN: &str = "invalid token: ";

impl Authenticator {
    /// Whether bearer tokens are accepted.
    pub fn accepts_tokens(&self) -> bool {
        !self.0.issuers.all().is_empty()
    }

    pub(super) async fn check_token(&self, token: &str) -> Result<Arc<Login>, Error> {
        let invalid = |why: &str| not_authenticated(format!("{INVALID_TOKEN}{why}"));
        let issuer = self.0.issuers.of_token(token).map_err(|why| invalid(&why))?;
        if !issuer.await_key(token).await {
            let detail = "the token's signing key cannot be fetched from its issuer: try again, \
                          and see `kontiki cluster health`";
            return Err(Error::new(Kind::Unavailable, Code::NOT_READY, detail));
        }
        let now_s = u64::try_from(self.0.node.wall_ms() / 1_000).unwrap_or_default();
        let mut bearer = issuer.check(token, now_s).map_err(|why| invalid(&why))?;
        let foreign_prefix = |name: &str| {
            let (prefix, _) = self.0.options.issuers.get_key_value(name.split_once(':')?.0)?;
            (*prefix != issuer.verifier.name).then_some(prefix)
        };
        if let Some(prefix) = foreign_prefix(&bearer.name) {
            return Err(invalid(&format!("the user name belongs to access.issuers.{prefix}")));
        }
        for role in bearer.roles.iter_mut().filter(|role| foreign_prefix(role).is_some()) {
            role.insert_str(0, DENY_ONLY);
        }
        let issuer = issuer.verifier.name.clone();
        let credential = Credential::Token { expires_s: bearer.expires_s, issuer, key: bearer.key };
        self.log_in(&bearer.name, &LoginKind::Token { roles: bearer.roles }, Arc::new(credential))
    }

    /// Keeps the keys of the issuer `name` current, until it is dropped. `fetch` returns the
    /// issuer's JWKS, and must have a timeout. The keys are cached in `dir`.
    pub async fn follow_keys<F>(&self, name: &str, dir: &Path, fetch: impl Fn() -> F)
    where
        F: Future<Output = Result<Vec<u8>, String>>,
    {
        let Some(issuer) = self.0.issuers.named(name) else { return };
        let url = &*kontiki_text::mask_url(issuer.verifier.issuer.as_deref().unwrap_or_default());
        let cache = KeyCache::new(dir, name, &self.0.options.all_issuers()[name]);
        loop {
            let fetched = fetch().await.and_then(|document| match parse_keys(&document) {
                Ok(keys) if keys.is_empty() => Err(format!("its JWKS has no key of {KEY_TYPES}")),
                keys => keys.map_err(|why| format!("its JWKS is invalid ({why:.200})")),
            });
            let fetched = fetched.map_err(|why| format!("{url}: {why}"));
            let (cache, now_ms, mut cached) = (cache.clone(), self.0.node.wall_ms(), None);
            if let Ok(keys) = fetched.clone() {
                // Logins wait for this fetch, so it must not wait for the disk.
                spawn_blocking(move || cache.store(keys, now_ms));
            } else if issuer.lacks_keys() {
                cached = spawn_blocking(move || cache.load(now_ms)).await.unwrap_or_default();
            }
            if let Some(ids) = issuer.record_fetch(fetched, cached) {
                self.invalidate_caches();
                self.audit(&AuditEvent {
                    who: &Principal::Anonymous,
                    from: None,
                    protocol: "http",
                    verb: "change_keys",
                    resource: ("issuer", url),
                    allowed: true,
                    outcome: "ok",
                    detail: &ids,
                });
            }
            self.0.failing_issuers.set(self.key_failures().len() as i64);
            issuer.next_fetch().await;
        }
    }

    /// Returns the issuers whose tokens this node cannot verify, because it has none of their keys.
    pub fn keyless_issuers(&self) -> Vec<String> {
        let keyless = self.0.issuers.all().iter().filter(|it| self.is_enabled() && it.lacks_keys());
        let urls = keyless.filter_map(|issuer| issuer.verifier.issuer.as_deref());
        urls.map(kontiki_text::mask_url).collect()
    }

    /// Describes each issuer whose keys the last attempt failed to fetch.
    pub fn key_failures(&self) -> Vec<String> {
        self.0.issuers.all().iter().filter_map(|issuer| issuer.failure()).collect()
    }
}
