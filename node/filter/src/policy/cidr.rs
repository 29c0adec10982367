//! IPv4 and IPv6 network matching for `cidr` rules.

use std::net::IpAddr;

use ipnet::IpNet;

/// An IP network in CIDR notation.
#[derive(Debug)]
pub(crate) struct Cidr(IpNet);

impl Cidr {
    /// Parses a network such as `10.0.0.0/8` or `2001:db8::/32`. Host bits are ignored.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        // `IpNet::from_str` differs: it accepts `010.0.0.0/8` and rejects `10.0.0.0/008`.
        let (address, length) = text.split_once('/')?;
        if !length.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        IpNet::new(address.parse().ok()?, length.parse().ok()?).ok().map(Self)
    }

    pub(crate) fn contains(&self, address: &str) -> bool {
        address.parse::<IpAddr>().is_ok_and(|address| self.0.contains(&address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_contain_addresses() {
        let table = [
            ("10.0.0.0/24", "10.0.0.255", true),
            ("10.0.0.0/24", "10.0.1.0", false),
            ("10.0.0.77/24", "10.0.0.1", true),
            ("0.0.0.0/0", "203.0.113.9", true),
            ("0.0.0.0/0", "::1", false),
            ("192.0.2.1/32", "192.0.2.1", true),
            ("192.0.2.1/32", "192.0.2.2", false),
            ("2001:db8::/32", "2001:db8:1::5", true),
            ("2001:db8::/32", "2001:db9::", false),
            ("::/0", "2001:db9::", true),
            ("10.0.0.0/24", "10.0.0", false),
            ("10.0.0.0/24", "", false),
            ("10.0.0.0/008", "10.1.2.3", true),
            ("10.0.0.0/8", "::ffff:10.0.0.1", false),
            ("::ffff:10.0.0.0/104", "10.0.0.1", false),
        ];
        for (network, address, expected) in table {
            let cidr = Cidr::parse(network).unwrap();
            assert_eq!(cidr.contains(address), expected, "{address} in {network}");
        }
        for text in ["", "10.0.0.0", "10.0.0.0/33", "10.0.0.0/", "::/129", "a/8", "10.0.0.0/+8"] {
            assert!(Cidr::parse(text).is_none(), "{text}");
        }
        assert!(Cidr::parse("010.0.0.0/8").is_none());
    }
}
