//! Fetches the signing keys of token issuers, for all protocols. The authenticator decides when.

use std::path::PathBuf;

use futures_util::future::{BoxFuture, join_all};
use kontiki_broker::access::{self, Authenticator};

use crate::options::Options;
use crate::provider::Provider;

/// The clients of the issuers whose keys are not in a file, with the issuers' names.
pub struct KeyFetcher(Vec<(String, Provider)>);

impl KeyFetcher {
    /// Prepares the clients, and makes no request.
    ///
    /// # Errors
    /// A file of certificates is unreadable or invalid, or a proxy's URL is invalid.
    pub fn new(options: &Options, access: &access::Options) -> Result<Self, String> {
        let mut providers = Vec::new();
        for (name, issuer) in access.all_issuers() {
            if access.enabled && issuer.key_source().is_some() {
                let provider = Provider::new(&name, &issuer, options)?;
                providers.push((name, provider));
            }
        }
        Ok(Self(providers))
    }

    /// Returns the task that keeps the keys current, and caches them in `dir`. It runs until it is
    /// dropped.
    pub fn run(self, authenticator: Authenticator, dir: PathBuf) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut tasks: Vec<BoxFuture<'_, ()>> = Vec::new();
            for (name, provider) in &self.0 {
                let fetch = move || async move { provider.keys().await.map_err(|it| it.detail) };
                tasks.push(Box::pin(authenticator.follow_keys(name, &dir, fetch)));
            }
            join_all(tasks).await;
        })
    }
}
