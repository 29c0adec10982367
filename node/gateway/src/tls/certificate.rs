//! Reads the names, validity period and usage of an X.509 certificate.

use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;
use x509_parser::time::ASN1Time;

/// The names, validity period and usage of a certificate.
#[derive(Debug, Clone)]
pub(super) struct Certificate {
    /// The common name. Falls back to the first email or URI name, then to the first of `names`.
    pub(super) subject: Option<String>,
    /// The DNS names and IP addresses among the subject alternative names, in lower case.
    pub(super) names: Vec<String>,
    /// The first URI among the subject alternative names.
    pub(super) uri: Option<String>,
    /// The subject's distinguished name, in DER.
    pub(super) distinguished_name: Vec<u8>,
    /// The issuer's distinguished name, in DER.
    pub(super) issuer: Vec<u8>,
    /// Start of the validity period, in seconds since the Unix epoch.
    pub(super) begins_s: i64,
    /// Expiry time, in seconds since the Unix epoch.
    pub(super) expires_s: i64,
    pub(super) is_authority: bool,
    /// Whether the key usage, if restricted, includes digital signatures.
    pub(super) allows_signing: bool,
    /// Whether the extended key usage, if restricted, includes server authentication.
    pub(super) allows_servers: bool,
}

impl Certificate {
    /// Parses a DER-encoded certificate.
    pub(super) fn parse(der: &[u8]) -> Result<Self, String> {
        let (_, certificate) = parse_x509_certificate(der).map_err(|error| error.to_string())?;
        let mut names = Vec::new();
        let (mut other, mut uri) = (None, None);
        if let Ok(Some(alternatives)) = certificate.subject_alternative_name() {
            for name in &alternatives.value.general_names {
                match name {
                    GeneralName::DNSName(name) => names.push(name.to_ascii_lowercase()),
                    GeneralName::IPAddress(bytes) => names.extend(address(bytes)),
                    GeneralName::RFC822Name(text) => {
                        other.get_or_insert_with(|| (*text).to_owned());
                    }
                    GeneralName::URI(text) => {
                        other.get_or_insert_with(|| (*text).to_owned());
                        uri.get_or_insert_with(|| (*text).to_owned());
                    }
                    GeneralName::OtherName(..)
                    | GeneralName::X400Address(_)
                    | GeneralName::DirectoryName(_)
                    | GeneralName::EDIPartyName(_)
                    | GeneralName::RegisteredID(_)
                    | GeneralName::Invalid(..) => {}
                }
            }
        }
        let common = certificate.subject().iter_common_name().next();
        let common = common.and_then(|name| name.as_str().ok()).filter(|name| !name.is_empty());
        let subject = common.map(str::to_owned).or(other).or_else(|| names.first().cloned());
        let usage = certificate.key_usage().ok().flatten();
        let purposes = certificate.extended_key_usage().ok().flatten();
        Ok(Self {
            subject,
            names,
            uri,
            distinguished_name: certificate.subject().as_raw().to_vec(),
            issuer: certificate.issuer().as_raw().to_vec(),
            begins_s: certificate.validity().not_before.timestamp(),
            expires_s: certificate.validity().not_after.timestamp(),
            is_authority: certificate.is_ca(),
            allows_signing: usage.is_none_or(|usage| usage.value.digital_signature()),
            allows_servers: purposes.is_none_or(|purposes| purposes.value.server_auth),
        })
    }

    /// Fails with the reason if `now_s` is outside the validity period.
    pub(super) fn check_validity(&self, now_s: i64) -> Result<(), String> {
        let subject = self.subject.as_deref().unwrap_or_default();
        let why = if now_s < self.begins_s {
            format!("is not valid before {}", format_time(self.begins_s))
        } else if now_s > self.expires_s {
            format!("expired at {}", format_time(self.expires_s))
        } else {
            return Ok(());
        };
        Err(format!("the certificate of {subject:?} {why}"))
    }

    /// Whether any of the certificate's names matches one of these patterns, such as
    /// `*.example.com`.
    pub(super) fn matches_any(&self, patterns: &[String]) -> bool {
        patterns.iter().any(|wanted| self.names.iter().any(|name| matches_pattern(name, wanted)))
    }
}

/// Formats a time in seconds since the Unix epoch as a date.
pub(super) fn format_time(time_s: i64) -> String {
    ASN1Time::from_timestamp(time_s).map_or_else(|_| time_s.to_string(), |time| time.to_string())
}

fn address(bytes: &[u8]) -> Option<String> {
    let v4 = <[u8; 4]>::try_from(bytes).ok().map(std::net::IpAddr::from);
    let v6 = || <[u8; 16]>::try_from(bytes).ok().map(std::net::IpAddr::from);
    v4.or_else(v6).map(|address| address.to_string())
}

/// Whether a name matches a pattern. A leading `*` matches exactly one DNS label.
fn matches_pattern(name: &str, pattern: &str) -> bool {
    let wanted = pattern.to_ascii_lowercase();
    name == wanted
        || wanted
            .strip_prefix('*')
            .and_then(|rest| rest.get(1..))
            .is_some_and(|rest| name.split_once('.').is_some_and(|(_, after)| rest == after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_matches_one_label() {
        assert!(matches_pattern("one.kontiki.example", "*.Kontiki.example"));
        assert!(matches_pattern("*.kontiki.example", "*.kontiki.example"));
        assert!(!matches_pattern("kontiki.example", "*.kontiki.example"));
        assert!(!matches_pattern("a.one.kontiki.example", "*.kontiki.example"));
        assert!(!matches_pattern("two.example", "one.example"));
        assert!(!matches_pattern("two.example", "*"));
    }

    #[test]
    fn subject_names_and_expiry_are_parsed() {
        let names = ["One.example", "127.0.0.1"].map(str::to_owned);
        let mut params = rcgen::CertificateParams::new(names).unwrap();
        params.distinguished_name.push(rcgen::DnType::CommonName, "ann");
        params.not_after = rcgen::date_time_ymd(2040, 1, 1);
        let key = rcgen::KeyPair::generate().unwrap();
        let signed = params.self_signed(&key).unwrap();
        let read = Certificate::parse(signed.der()).expect("a valid certificate");
        assert_eq!(read.names, ["one.example", "127.0.0.1"]);
        assert_eq!((read.subject.as_deref(), read.expires_s), (Some("ann"), 2_208_988_800));
        assert!(Certificate::parse(b"nothing").is_err());
    }
}
