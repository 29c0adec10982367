//! Decides whether new certificates may replace those in use.
//!
//! A node cannot know what its clients and peers require: a single node may use a public
//! certificate that is not valid for client authentication, for example. So new files must be
//! within their validity period, and pass each other check that the files in use pass.

use std::sync::Arc;
use std::time::Duration;

use rustls::RootCertStore;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};

use super::certificate::Certificate;
use super::configs::provider;
use super::files::{Bundle, setting_error};
use super::options::TlsOptions;
use super::refusals::describe;

/// A planned replacement of the certificates in use.
pub(super) struct Replacement<'a> {
    pub(super) options: &'a TlsOptions,
    pub(super) current: &'a Bundle,
    /// Whether other nodes get the certificate, and not only the clients of a listener.
    pub(super) is_for_peers: bool,
    /// The advertised hosts at which the certificate is presented.
    pub(super) hosts: &'a [String],
}

impl Replacement<'_> {
    /// Fails with the reason if `new` is unusable at the time `now_s`.
    pub(super) fn check(&self, new: &Bundle, now_s: i64) -> Result<(), String> {
        new.own.check_validity(now_s).map_err(|why| self.certificate_error(&why))?;
        // An expired certificate fails most checks, so use a time at which it was valid.
        let own = &self.current.own;
        let before = self.results(self.current, now_s.min(own.expires_s).max(own.begins_s));
        let mut pairs = before.into_iter().zip(self.results(new, now_s));
        pairs.try_for_each(|(before, after)| if before.is_ok() { after } else { Ok(()) })
    }

    /// Whether nodes refuse `new` until they trust its authorities. That is no reason to refuse it,
    /// because all nodes may be getting the same files.
    pub(super) fn needs_new_authority(&self, new: &Bundle, now_s: i64) -> bool {
        self.is_for_peers
            && verify_as_server(new, &new.roots, now_s).is_ok()
            && verify_as_server(new, &self.current.roots, now_s).is_err()
    }

    /// Runs the checks. Their number and order do not depend on `bundle`.
    fn results(&self, bundle: &Bundle, now_s: i64) -> Vec<Result<(), String>> {
        let own = &bundle.own;
        let trusted = verify_as_server(bundle, &bundle.roots, now_s);
        // If the chain can be verified, its other certificates are not needed.
        let is_trusted = trusted.is_ok();
        let mut results = vec![
            require(!own.is_authority, "it is the certificate of a certificate authority"),
            require(own.allows_signing, "its key usage does not include digital signatures"),
            require(own.allows_servers, "its extended key usage excludes server authentication"),
            if is_trusted { Ok(()) } else { self.check_issuer_is_included(bundle) },
            if is_trusted { Ok(()) } else { check_intermediates(bundle, now_s) },
        ];
        results.extend(self.hosts.iter().map(|host| check_host(bundle, host)));
        // Without an authority file, nodes request no certificate from each other.
        let is_sent_as_client = self.is_for_peers && self.options.authority_file.is_some();
        if is_sent_as_client {
            results.push(self.check_node_names(bundle));
        }
        let mut results: Vec<_> = results
            .into_iter()
            .map(|result| result.map_err(|why| self.certificate_error(&why)))
            .collect();
        if self.is_for_peers {
            results.push(trusted.map_err(|why| self.peer_error(&why)));
        }
        if is_sent_as_client {
            results.push(verify_as_client(bundle, now_s).map_err(|why| self.peer_error(&why)));
            results.extend(self.check_authorities(bundle, now_s));
        }
        results
    }

    /// Detects a file that ends after its first certificate, even if the root is unknown.
    fn check_issuer_is_included(&self, bundle: &Bundle) -> Result<(), String> {
        let is_issuer = |other: &Certificate| {
            other.distinguished_name == bundle.own.issuer
                && other.distinguished_name != other.issuer
        };
        let is_missing = self.current.intermediates.iter().any(is_issuer)
            && !bundle.intermediates.iter().any(|it| it.distinguished_name == bundle.own.issuer);
        require(!is_missing, "the intermediate certificate of its issuer is missing: append it")
    }

    /// Other nodes expect `tls.node_names`, or else the names in their own certificates.
    fn check_node_names(&self, bundle: &Bundle) -> Result<(), String> {
        let (own, configured) = (&bundle.own, &self.options.node_names);
        // The names in use may be the wrong ones, or all nodes may be changing to a wildcard.
        if configured.is_empty() && self.hosts.iter().any(|host| check_host(bundle, host).is_ok()) {
            return Ok(());
        }
        let expected = if configured.is_empty() { &self.current.own.names } else { configured };
        let why = format!("it has none of the names that identify nodes: {expected:?}");
        require(own.matches_any(expected), &why)
    }

    /// Nodes ignore the validity period of a trusted authority, but most other clients do not.
    fn check_authorities(&self, bundle: &Bundle, now_s: i64) -> [Result<(), String>; 2] {
        let (mut valid, mut reasons) = (RootCertStore::empty(), Vec::new());
        for (der, authority) in &bundle.authorities {
            match authority.check_validity(now_s) {
                Ok(()) => {
                    valid.add_parsable_certificates([der.clone()]);
                }
                Err(why) => reasons.push(why),
            }
        }
        let path = self.options.authority_file.as_deref();
        let why = setting_error("authority_file", path, &reasons.join("; "));
        let is_signed = verify_as_server(bundle, &valid, now_s).is_ok();
        [require(!valid.is_empty(), &why), require(is_signed, &why)]
    }

    fn certificate_error(&self, why: &str) -> String {
        setting_error("certificate_file", self.options.certificate_file.as_deref(), &why)
    }

    fn peer_error(&self, why: &str) -> String {
        let trusted = match &self.options.authority_file {
            Some(path) => format!("tls.authority_file = {}", path.display()),
            None => "the system's certificate authorities".to_owned(),
        };
        self.certificate_error(&format!("nodes that trust {trusted} would refuse it: {why}"))
    }
}

fn require(condition: bool, why: &str) -> Result<(), String> {
    if condition { Ok(()) } else { Err(why.to_owned()) }
}

fn check_intermediates(bundle: &Bundle, now_s: i64) -> Result<(), String> {
    bundle.intermediates.iter().try_for_each(|certificate| certificate.check_validity(now_s))
}

fn check_host(bundle: &Bundle, host: &str) -> Result<(), String> {
    let name = ServerName::try_from(host).map_err(|error| error.to_string())?;
    let own = ParsedCertificate::try_from(&bundle.chain[0]).map_err(|error| describe(&error))?;
    let why = format!("it is not valid for the advertised host {host:?}: add that name");
    require(verify_server_name(&own, &name).is_ok(), &why)
}

fn verify_as_server(bundle: &Bundle, roots: &RootCertStore, now_s: i64) -> Result<(), String> {
    let own = ParsedCertificate::try_from(&bundle.chain[0]).map_err(|error| describe(&error))?;
    let algorithms = provider().signature_verification_algorithms.all;
    let (others, now) = (&bundle.chain[1..], unix_time(now_s));
    verify_server_cert_signed_by_trust_anchor(&own, roots, others, now, algorithms)
        .map_err(|error| describe(&error))
}

fn verify_as_client(bundle: &Bundle, now_s: i64) -> Result<(), String> {
    let builder =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(&bundle.roots), provider());
    let verifier = builder.build().map_err(|error| error.to_string())?;
    let (own, others) = (&bundle.chain[0], &bundle.chain[1..]);
    let verified = verifier.verify_client_cert(own, others, unix_time(now_s));
    verified.map(|_| ()).map_err(|error| describe(&error))
}

fn unix_time(time_s: i64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(time_s).unwrap_or_default()))
}
