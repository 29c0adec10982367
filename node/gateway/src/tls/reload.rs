//! Reloads the certificate files when they change, unless the new ones are unusable.

use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::UnixTime;
use tokio::time::{Instant, sleep};

use super::Tls;
use super::configs::TlsConfigs;
use super::files::{Bundle, Files};
use super::replacement::Replacement;

/// Pause between two checks of the files.
const POLL_INTERVAL: Duration = Duration::from_millis(4_500);
/// Changed files must stay the same for this long. A file that is still being written can be valid,
/// but lack its last certificates.
const SETTLE_TIME: Duration = Duration::from_millis(500);
/// Interval at which the same reload error is logged again.
const REMINDER_INTERVAL: Duration = Duration::from_secs(600);

/// Returns the time of the clock that handshakes use, in seconds since the Unix epoch.
fn now_s() -> i64 {
    i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX)
}

impl Tls {
    /// Periodically reloads the certificate files if they have changed. Unusable files are checked
    /// again each time, because they can become valid. Never returns.
    pub async fn watch_files(&self) {
        let listener = self.listener_name();
        let validity = self.configs().bundle.own.check_validity(now_s());
        if let Err(why) = validity {
            tracing::error!(listener, %why, "TLS certificate is not valid; replace it");
        }
        let mut logged: Option<(String, Instant)> = None;
        loop {
            sleep(POLL_INTERVAL).await;
            let earlier = Files::read(&self.options);
            sleep(SETTLE_TIME).await;
            let reloaded = match Files::read(&self.options) {
                files if files != earlier => continue,
                Ok(Some(files)) => self.reload(files, now_s()),
                Ok(None) => Ok(false),
                Err(why) => Err(why),
            };
            let is_recent = |why: &String| {
                let last = logged.as_ref().filter(|(_, at)| at.elapsed() < REMINDER_INTERVAL);
                last.is_some_and(|(last, _)| last == why)
            };
            match reloaded {
                Ok(has_changed) => {
                    logged = None;
                    if has_changed {
                        let expires_s = self.expires_s();
                        tracing::info!(listener, expires_s, "reloaded TLS certificate");
                    }
                }
                Err(why) if is_recent(&why) => {}
                Err(why) => {
                    let message = "TLS certificate reload failed; keeping the old one";
                    tracing::error!(listener, %why, "{message}");
                    logged = Some((why, Instant::now()));
                }
            }
        }
    }

    fn listener_name(&self) -> Option<&str> {
        self.listener.as_ref().map(|listener| listener.name.as_str())
    }

    /// Starts to use `files`, and returns whether they had changed. If they are unusable, but the
    /// new authorities or the new certificate alone are usable, uses that part and still fails.
    pub(super) fn reload(&self, mut files: Files, now_s: i64) -> Result<bool, String> {
        if let Some(node) = self.listener.as_ref().and_then(|listener| listener.node.as_ref()) {
            files.authority.clone_from(&node.configs().bundle.files.authority);
        }
        let current = self.configs();
        let old = &current.bundle.files;
        if *old == files {
            return Ok(false);
        }
        let Err(why) = self.replace(files.clone(), now_s) else { return Ok(true) };
        let parts = [
            ("authority_file", Files { authority: files.authority.clone(), ..old.clone() }),
            ("certificate_file", Files { authority: old.authority.clone(), ..files.clone() }),
        ];
        for (file, part) in parts {
            if part != *old && part != files && self.replace(part, now_s).is_ok() {
                let listener = self.listener_name();
                tracing::info!(listener, file, "reloaded only some of the TLS files");
                break;
            }
        }
        Err(why)
    }

    fn replace(&self, files: Files, now_s: i64) -> Result<(), String> {
        let (options, current) = (&self.options, self.configs());
        let new = Bundle::parse(options, files)?;
        let replacement = Replacement {
            options,
            current: &current.bundle,
            is_for_peers: self.listener.is_none(),
            hosts: &self.hosts,
        };
        replacement.check(&new, now_s)?;
        let configs = Arc::new(TlsConfigs::new(options, new)?);
        if replacement.needs_new_authority(&configs.bundle, now_s) {
            tracing::warn!(
                "the TLS certificate and its certificate authority changed together; new \
                 connections fail until other nodes and clients trust that authority"
            );
        }
        *self.current.write() = configs;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
