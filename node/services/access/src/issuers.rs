//! The trusted issuers of tokens, and their current signing keys. The keys come from a file or from
//! the issuer, never from both, so that removing a key from the file revokes it.

use std::time::Duration;

use jsonwebtoken::jwk::{AlgorithmParameters, Jwk};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::Options;
use crate::files::Secrets;
use crate::keys::candidates;
use crate::tokens::{TokenVerifier, VerifiedToken, issuer_mismatch, unverified};

/// Minimum time between fetches. Anyone can cause one, by sending a token with an unknown key.
const FETCH_PAUSE: Duration = Duration::from_secs(5);
/// Time after the pause until the next routine fetch. It bounds the trust in a withdrawn key.
const REFRESH_AFTER: Duration = Duration::from_secs(55);
/// Like [`REFRESH_AFTER`], after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Maximum time that a login waits for a fetch, which may follow a whole pause.
const LOGIN_WAIT: Duration = Duration::from_secs(8);

/// All issuers, sorted by name.
pub(crate) struct Issuers(Vec<Issuer>);

pub(crate) struct Issuer {
    pub(crate) verifier: TokenVerifier,
    has_file: bool,
    state: watch::Sender<KeyState>,
    is_fetch_wanted: Notify,
}

#[derive(Default)]
struct KeyState {
    keys: Vec<Jwk>,
    /// The reason for which the last fetch failed.
    failure: Option<String>,
    /// The number of fetches that have ended.
    fetches: u64,
}

impl Issuers {
    pub(crate) fn new(options: &Options) -> Self {
        let all = options.all_issuers().into_iter().map(|(name, options)| Issuer {
            verifier: TokenVerifier::new(&name, &options),
            has_file: options.jwks_file.is_some(),
            state: watch::Sender::default(),
            is_fetch_wanted: Notify::new(),
        });
        Self(all.collect())
    }

    pub(crate) fn all(&self) -> &[Issuer] {
        &self.0
    }

    pub(crate) fn named(&self, name: &str) -> Option<&Issuer> {
        self.0.iter().find(|it| it.verifier.name == name)
    }

    /// Replaces the keys of the issuers that have a file.
    pub(crate) fn load(&self, secrets: &Secrets) {
        for issuer in &self.0 {
            if let Some(keys) = secrets.signing_keys.get(&issuer.verifier.name) {
                issuer.state.send_modify(|state| state.keys.clone_from(keys));
            }
        }
    }

    /// Returns the issuer that a token claims to have. Only that issuer's keys may verify it.
    pub(crate) fn of_token(&self, token: &str) -> Result<&Issuer, String> {
        if self.0.is_empty() {
            return Err("this node accepts none: set access.token_issuer and token_audience".into());
        }
        let (_, claims) = unverified(token)?;
        let claimed = claims["iss"].as_str();
        let found = self.0.iter().find(|it| it.verifier.issuer.as_deref() == claimed);
        // `access.jwks_file` needs no issuer.
        let found = found.or_else(|| self.named("").filter(|it| it.has_file));
        found.ok_or_else(|| issuer_mismatch(&claims))
    }
}

impl Issuer {
    pub(crate) fn check(&self, token: &str, now_s: u64) -> Result<VerifiedToken, String> {
        self.verifier.check(&self.state.borrow().keys, token, now_s)
    }

    pub(crate) fn has_key(&self, key: &AlgorithmParameters) -> bool {
        self.state.borrow().keys.iter().any(|jwk| jwk.algorithm == *key)
    }

    pub(crate) fn lacks_keys(&self) -> bool {
        !self.has_file && self.state.borrow().keys.is_empty()
    }

    pub(crate) fn failure(&self) -> Option<String> {
        self.state.borrow().failure.clone()
    }

    /// Has the keys fetched if a token names an unknown one (OpenID Connect Core 1.0, section
    /// 10.1.1). Returns false if the issuer could not be asked for that key.
    pub(crate) async fn await_key(&self, token: &str) -> bool {
        let Ok(id) = jsonwebtoken::decode_header(token).map(|it| it.kid) else { return true };
        let is_known = |state: &KeyState| candidates(&state.keys, id.as_deref()).next().is_some();
        if self.has_file || is_known(&self.state.borrow()) {
            return true;
        }
        self.is_fetch_wanted.notify_one();
        let mut states = self.state.subscribe();
        // An earlier fetch does not show that the key is invalid, and clients give up on a refusal.
        let before = states.borrow().fetches;
        let is_decided = |state: &KeyState| state.fetches > before || state.failure.is_some();
        let _ = timeout(LOGIN_WAIT, states.wait_for(is_decided)).await;
        let state = self.state.borrow();
        is_known(&state) || (state.fetches > before && state.failure.is_none())
    }

    /// Records the outcome of a fetch. A failure keeps the known keys, unless there are `cached`
    /// ones. Returns the ids of the keys if they have changed.
    pub(crate) fn record_fetch(
        &self,
        fetched: Result<Vec<Jwk>, String>,
        cached: Option<Vec<Jwk>>,
    ) -> Option<String> {
        let mut changed = None;
        self.state.send_modify(|state| {
            state.fetches += 1;
            state.failure = fetched.as_ref().err().cloned();
            let Some(mut keys) = fetched.ok().or(cached) else { return };
            // Some providers list their keys in a varying order.
            keys.sort_by(|one, other| one.common.key_id.cmp(&other.common.key_id));
            if keys != state.keys {
                let ids = keys.iter().filter_map(|key| key.common.key_id.as_deref());
                changed = Some(ids.collect::<Vec<_>>().join(" "));
                state.keys = keys;
            }
        });
        changed
    }

    /// Waits until the next fetch is due.
    pub(crate) async fn next_fetch(&self) {
        sleep(FETCH_PAUSE).await;
        let wait = if self.failure().is_some() { RETRY_AFTER } else { REFRESH_AFTER };
        let _ = timeout(wait, self.is_fetch_wanted.notified()).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use crate::keys::parse_keys;

    /// A token whose header is `{"alg":"EdDSA","kid":"b"}`.
    const TOKEN: &str = "eyJhbGciOiJFZERTQSIsImtpZCI6ImIifQ.e30.AA";

    #[tokio::test(start_paused = true)]
    async fn unknown_keys_hasten_a_fetch_but_not_within_the_pause() {
        let (token_issuer, token_audience) = (Some("https://id".into()), Some("kontiki".into()));
        let issuers = Issuers::new(&Options { token_issuer, token_audience, ..Options::default() });
        let issuer = &issuers.all()[0];
        let wait = async || {
            let started = Instant::now();
            issuer.next_fetch().await;
            started.elapsed()
        };
        let keys = br#"{"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "a", "x": "AA"}]}"#;
        assert_eq!(issuer.record_fetch(parse_keys(keys), None).as_deref(), Some("a"));
        assert_eq!(wait().await, FETCH_PAUSE + REFRESH_AFTER);
        assert!(!issuer.await_key(TOKEN).await, "no fetch has ended in time");
        assert_eq!(issuer.record_fetch(parse_keys(keys), None), None);
        assert!(!issuer.await_key(TOKEN).await, "that fetch ended before the token arrived");
        let fetch = async {
            sleep(FETCH_PAUSE).await;
            issuer.record_fetch(parse_keys(keys), None)
        };
        assert_eq!(tokio::join!(issuer.await_key(TOKEN), fetch), (true, None));
        assert_eq!(wait().await, FETCH_PAUSE);
        assert_eq!(issuer.record_fetch(Err("down".into()), None), None);
        assert!(issuer.has_key(&parse_keys(keys).unwrap()[0].algorithm));
        assert_eq!(wait().await, FETCH_PAUSE + RETRY_AFTER);
    }
}
