//! Virtual hosts as name spaces. Queue `jobs` of virtual host `shop` is the queue
//! `vhost:shop:jobs`; the virtual host `/` has the plain names.
//!
//! Each name of a virtual host has one native name, and no two have the same.

use std::borrow::Cow;

/// The virtual host that always exists.
pub const DEFAULT: &str = "/";
/// Native names that begin like this name their virtual host.
pub const MARK: &str = "vhost:";

/// The start of all native names of a virtual host other than `/`.
pub fn prefix(host: &str) -> String {
    format!("{MARK}{}:", host.replace('%', "%25").replace(':', "%3A"))
}

/// The native name of a queue or exchange. The empty name is the host's default exchange.
pub fn native<'a>(host: &str, name: &'a str) -> Cow<'a, str> {
    // The native default exchange reaches the queues of every host, so `/` has one of its own.
    if host == DEFAULT && !name.is_empty() && !name.starts_with(MARK) {
        return Cow::Borrowed(name);
    }
    Cow::Owned(prefix(host) + name)
}

/// The virtual host of a native name, and the name in it.
pub fn split(native: &str) -> (Cow<'_, str>, &str) {
    match native.strip_prefix(MARK).and_then(|rest| rest.split_once(':')) {
        Some((host, name)) if host.contains('%') => {
            (host.replace("%3A", ":").replace("%25", "%").into(), name)
        }
        Some((host, name)) => (host.into(), name),
        None => (DEFAULT.into(), native),
    }
}

/// The name that a queue or exchange has in its virtual host.
pub fn local(native: &str) -> &str {
    split(native).1
}

/// The virtual host whose default exchange has this native name.
pub fn of_default_exchange(native: &str) -> Option<Cow<'_, str>> {
    let (host, name) = split(native);
    (name.is_empty() && !native.is_empty()).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_reaches_into_another_host() {
        assert_eq!(native("/", "jobs"), "jobs");
        assert_eq!(native("shop", "jobs"), "vhost:shop:jobs");
        for host in ["/", "a", "a:b", "a%3Ab", "%253A", "vhost:", "/:"] {
            for name in ["", "q", "b:q", "vhost:", "vhost:a:q", "vhost:/:q", ":"] {
                assert_eq!(split(&native(host, name)), (host.into(), name));
            }
            assert_eq!(of_default_exchange(&native(host, "")), Some(host.into()));
        }
        assert_eq!(of_default_exchange(""), None);
    }
}
