//! The HTTP client of links, and the addresses that it may connect to.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::redirect::Policy;
use reqwest::{Response, Url};
use toml::Spanned;

use crate::config::Loader;
use crate::{Error, tls};

const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(5);
/// Shorter than that of common servers, which may otherwise close a connection under a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// The kind of network that an address belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    Public,
    /// Loopback and private networks.
    Private,
    /// Link-local and cloud metadata addresses, and those that name no single host.
    Forbidden,
}

fn scope(address: IpAddr) -> Scope {
    let embedded = |high: u16, low: u16| Ipv4Addr::from(u32::from(high) << 16 | u32::from(low));
    match address {
        IpAddr::V4(address) => match address.octets() {
            [0 | 224.., ..] | [169, 254, ..] | [192, 0, 0, _] => Scope::Forbidden,
            // The metadata services of Alibaba Cloud and Azure.
            [100, 100, 100, 200] | [168, 63, 129, 16] => Scope::Forbidden,
            [10 | 127, ..] | [172, 16..=31, ..] | [192, 168, ..] => Scope::Private,
            [100, 64..=127, ..] | [198, 18..=19, ..] => Scope::Private,
            _ => Scope::Public,
        },
        IpAddr::V6(address) => match address.segments() {
            [0, 0, 0, 0, 0, 0, 0, 1] => Scope::Private,
            // IPv4-compatible, IPv4-mapped, NAT64 and 6to4 addresses reach an IPv4 address.
            [0, 0, 0, 0, 0, 0 | 0xffff, high, low]
            | [0x64, 0xff9b, _, _, _, _, high, low]
            | [0x2002, high, low, ..] => scope(embedded(high, low).into()),
            // Then the metadata services of AWS and Google Cloud.
            [0xfe80..=0xfebf | 0xff00.., ..] | [0xfd00, 0xec2, ..] | [0xfd20, 0xce, ..] => {
                Scope::Forbidden
            }
            [0xfc00..=0xfdff | 0xfec0..=0xfeff, ..] => Scope::Private,
            _ => Scope::Public,
        },
    }
}

fn check(address: IpAddr, allowed: Scope) -> Result<(), &'static str> {
    match scope(address) {
        Scope::Forbidden => Err("the host has a link-local, metadata or multicast address"),
        Scope::Private if allowed == Scope::Public => {
            Err("the host has a loopback or private address: set allow_private = true to use it")
        }
        Scope::Public | Scope::Private => Ok(()),
    }
}

/// Checks the addresses that a connection is about to use, so that a name cannot change in between.
struct Resolver(Scope);

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let allowed = self.0;
        Box::pin(async move {
            let all: Vec<SocketAddr> = tokio::net::lookup_host((name.as_str(), 0)).await?.collect();
            all.iter().try_for_each(|address| check(address.ip(), allowed))?;
            Ok(Box::new(all.into_iter()) as Addrs)
        })
    }
}

/// Returns a client that follows no redirects, uses no proxy, and has a total timeout.
pub(crate) fn client(
    allowed: Scope,
    tls: rustls::ClientConfig,
    timeout: Duration,
) -> reqwest::Result<reqwest::Client> {
    reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .dns_resolver(Resolver(allowed))
        .redirect(Policy::none())
        .no_proxy()
        .user_agent(concat!("kontiki-link/", env!("CARGO_PKG_VERSION")))
        .timeout(timeout)
        // It expires first, so that an unreachable host is not mistaken for a slow one.
        .connect_timeout(CONNECT_TIMEOUT_MAX.min(timeout / 2))
        .pool_idle_timeout(IDLE_TIMEOUT)
        .build()
}

/// Validates a URL of the file, and returns it with its client. Errors do not quote the URL, which
/// may contain a token.
pub(crate) fn load(
    loader: &Loader<'_>,
    (text, ca_file): (&Spanned<String>, Option<&Spanned<PathBuf>>),
    allowed: Scope,
    timeout: Duration,
) -> Result<(Url, reqwest::Client), Error> {
    let invalid = |reason: &dyn std::fmt::Display| loader.error(text, format!("url: {reason}"));
    let url = Url::parse(text.get_ref()).map_err(|error| invalid(&error))?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(invalid(&"credentials belong in a file, not in the URL"));
    }
    // An address in the URL never reaches the resolver.
    if let Ok(address) = url.host_str().unwrap_or_default().trim_matches(['[', ']']).parse() {
        check(address, allowed).map_err(|reason| invalid(&reason))?;
    }
    let tls = match (url.scheme(), ca_file) {
        ("https", _) => tls::client_config(loader, text, ca_file, None)?,
        ("http", None) => tls::unused(),
        ("http", Some(file)) => return Err(loader.error(file, "ca_file needs an https:// URL")),
        _ => return Err(invalid(&"expected https:// or http://")),
    };
    Ok((url, client(allowed, tls, timeout).map_err(|error| invalid(&error))?))
}

/// Returns the innermost cause of an error, which names neither the URL nor a header.
pub(crate) fn cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let first: &dyn std::error::Error = &error;
    std::iter::successors(Some(first), |it| it.source()).last().unwrap_or(first).to_string()
}

/// Reads a body of at most `bytes_max`, without holding more than that.
pub(crate) async fn read_body(mut response: Response, bytes_max: usize) -> Result<Bytes, String> {
    let mut body = BytesMut::new();
    while let Some(chunk) = response.chunk().await.map_err(cause)? {
        if body.len() + chunk.len() > bytes_max {
            return Err(format!("it exceeds {bytes_max} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_classified_in_all_their_forms() {
        let forbidden = "169.254.169.254 169.254.170.2 100.100.100.200 168.63.129.16 192.0.0.192 \
                         0.0.0.0 224.0.0.1 255.255.255.255 :: fe80::1 ff02::1 fd00:ec2::254 \
                         fd20:ce::254 ::ffff:169.254.169.254 ::169.254.169.254 \
                         64:ff9b::169.254.169.254 2002:a9fe:a9fe::1";
        let private = "127.0.0.1 10.1.2.3 172.16.0.1 172.31.255.255 192.168.1.1 100.64.0.1 ::1 \
                       fd12::1 ::ffff:127.0.0.1 ::ffff:10.0.0.1 64:ff9b::10.0.0.1";
        let public = "203.0.113.7 172.32.0.1 100.128.0.1 2001:db8::1 ::ffff:203.0.113.7";
        for (all, expected) in
            [(forbidden, Scope::Forbidden), (private, Scope::Private), (public, Scope::Public)]
        {
            for text in all.split(' ') {
                let address = text.parse().unwrap();
                assert_eq!(scope(address), expected, "{text}");
                assert_eq!(check(address, Scope::Public).is_ok(), expected == Scope::Public);
                assert_eq!(check(address, Scope::Private).is_ok(), expected != Scope::Forbidden);
            }
        }
    }
}
