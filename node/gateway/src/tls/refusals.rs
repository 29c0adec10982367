//! The reasons why a handshake refused a certificate, and a rate limit for logging them.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError};
use tokio::time::Instant;

use super::certificate::format_time;

/// Period in which the same refusal is logged once.
const WINDOW: Duration = Duration::from_secs(60);
/// Maximum number of different refusals that are logged in one period.
const WINDOW_LINES_MAX: usize = 20;

/// The alerts with which the other side refuses this node's certificate.
const CERTIFICATE_ALERTS: [AlertDescription; 7] = [
    AlertDescription::BadCertificate,
    AlertDescription::UnsupportedCertificate,
    AlertDescription::CertificateRevoked,
    AlertDescription::CertificateExpired,
    AlertDescription::CertificateUnknown,
    AlertDescription::UnknownCA,
    AlertDescription::DecryptError,
];

/// Describes a verification error. The text omits the current time, so that repeated errors are
/// equal.
pub(super) fn describe(error: &rustls::Error) -> String {
    let rustls::Error::InvalidCertificate(error) = error else { return error.to_string() };
    let time = |time: &UnixTime| format_time(i64::try_from(time.as_secs()).unwrap_or(i64::MAX));
    if let CertificateError::ExpiredContext { not_after, .. } = error {
        format!("a certificate in the chain expired at {}", time(not_after))
    } else if let CertificateError::NotValidYetContext { not_before, .. } = error {
        format!("a certificate in the chain is not valid before {}", time(not_before))
    } else if matches!(error, CertificateError::UnknownIssuer) {
        "unknown issuer: no trusted certificate authority signed the certificate, or an \
         intermediate certificate is missing"
            .to_owned()
    } else if matches!(error, CertificateError::BadSignature) {
        "bad signature: the issuer is not the trusted certificate authority of that name, or the \
         key is wrong"
            .to_owned()
    } else {
        error.to_string()
    }
}

/// Returns the reason if a handshake failed because one side refused the other's credentials.
pub(crate) fn refusal(error: &io::Error) -> Option<String> {
    let Some(tls) = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) else {
        let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
        return is_denied.then(|| kontiki_text::escape(error.to_string()));
    };
    if let rustls::Error::AlertReceived(alert) = tls {
        let why = format!("the other side refused this node's certificate: {alert:?}");
        return CERTIFICATE_ALERTS.contains(alert).then_some(why);
    }
    let is_refused = matches!(
        tls,
        rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented
    );
    is_refused.then(|| format!("certificate refused: {}", kontiki_text::escape(describe(tls))))
}

/// Limits the warnings about refusals. A host that retries does not hide the refusals of others.
#[derive(Debug, Default)]
pub(crate) struct RefusalLimit(Mutex<Window>);

#[derive(Debug, Default)]
struct Window {
    began: Option<Instant>,
    /// The hosts and reasons that were logged in this period.
    logged: BTreeSet<(String, String)>,
    suppressed: u64,
}

impl RefusalLimit {
    /// If this refusal should be logged, returns how many were not since the last one that was.
    pub(crate) fn admit(&self, host: &str, why: &str) -> Option<u64> {
        let mut window = self.0.lock();
        if window.began.is_none_or(|began| began.elapsed() >= WINDOW) {
            window.began = Some(Instant::now());
            window.logged.clear();
        }
        if window.logged.len() < WINDOW_LINES_MAX
            && window.logged.insert((host.to_owned(), why.to_owned()))
        {
            return Some(std::mem::take(&mut window.suppressed));
        }
        window.suppressed += 1;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_refusal_is_logged_once_per_period_and_the_total_is_limited() {
        let limit = RefusalLimit::default();
        assert_eq!(limit.admit("a", "expired"), Some(0));
        assert_eq!(limit.admit("a", "expired"), None);
        assert_eq!(limit.admit("a", "unknown issuer"), Some(1));
        let others = (0..100).filter_map(|host| limit.admit(&format!("{host}"), "expired"));
        assert_eq!(others.count(), WINDOW_LINES_MAX - 2);
        tokio::time::sleep(WINDOW).await;
        assert_eq!(limit.admit("a", "expired"), Some(82));
    }

    #[test]
    fn other_failures_are_no_refusals() {
        assert_eq!(refusal(&io::ErrorKind::UnexpectedEof.into()), None);
        assert_eq!(refusal(&io::Error::other(rustls::Error::NoApplicationProtocol)), None);
    }
}
