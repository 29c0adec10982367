//! Reads the subject names and expiry of an X.509 certificate.

use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

/// The subject names and expiry of a certificate.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Certificate {
    /// The common name. Falls back to the first email or URI name, then to the first of `names`.
    pub(super) subject: Option<String>,
    /// The DNS names and IP addresses among the subject alternative names, in lower case.
    pub(super) names: Vec<String>,
    /// Expiry time, in seconds since the Unix epoch.
    pub(super) expires_s: i64,
}

impl Certificate {
    /// Parses a DER-encoded certificate.
    ///
    /// # Errors
    /// The bytes are not a valid certificate.
    pub(super) fn parse(der: &[u8]) -> Result<Self, String> {
        let (_, certificate) = parse_x509_certificate(der).map_err(|error| error.to_string())?;
        let mut names = Vec::new();
        let mut other = None;
        if let Ok(Some(alternatives)) = certificate.subject_alternative_name() {
            for name in &alternatives.value.general_names {
                match name {
                    GeneralName::DNSName(name) => names.push(name.to_ascii_lowercase()),
                    GeneralName::IPAddress(bytes) => names.extend(address(bytes)),
                    GeneralName::RFC822Name(text) | GeneralName::URI(text) => {
                        other.get_or_insert_with(|| (*text).to_owned());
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
        Ok(Self { subject, names, expires_s: certificate.validity().not_after.timestamp() })
    }

    /// Whether any of the certificate's names matches one of these patterns, such as
    /// `*.example.com`.
    pub(super) fn matches_any(&self, patterns: &[String]) -> bool {
        patterns.iter().any(|wanted| self.names.iter().any(|name| matches_pattern(name, wanted)))
    }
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
            .is_some_and(|rest| name.split_once('.').is_some_and(|(_, after)| rest[1..] == *after))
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
        let names = vec!["one.example".to_owned(), "127.0.0.1".to_owned()];
        assert_eq!(
            read,
            Certificate { subject: Some("ann".to_owned()), names, expires_s: 2_208_988_800 }
        );
        assert!(Certificate::parse(b"nothing").is_err());
    }
}
