//! Virtual hosts as namespaces. Queue `jobs` in virtual host `shop` has the native
//! (broker-internal) name `vhost:shop:jobs`; names in the virtual host `/` have no prefix.
//!
//! The mapping is one-to-one: each name in a virtual host has its own broker-internal name.

use std::borrow::Cow;

/// The default virtual host, which always exists.
pub const DEFAULT: &str = "/";
/// The prefix of the broker-internal names of queues and exchanges in a virtual host.
pub const NATIVE_PREFIX: &str = "vhost:";

/// Returns the prefix of all broker-internal names in a virtual host other than `/`.
pub fn prefix(host: &str) -> String {
    format!("{NATIVE_PREFIX}{}:", host.replace('%', "%25").replace(':', "%3A"))
}

/// Returns the broker-internal name of a queue or exchange in a virtual host. The empty name
/// denotes the virtual host's default exchange.
pub fn native<'a>(host: &str, name: &'a str) -> Cow<'a, str> {
    // The empty name is taken by the exchange that routes to queues of all virtual hosts, so even
    // the default exchange of `/` gets a prefix.
    if host == DEFAULT && !name.is_empty() && !name.starts_with(NATIVE_PREFIX) {
        return Cow::Borrowed(name);
    }
    Cow::Owned(prefix(host) + name)
}

/// Splits a broker-internal name, such as `vhost:shop:jobs`, into the virtual host and the name
/// within it.
pub fn split(native: &str) -> (Cow<'_, str>, &str) {
    match native.strip_prefix(NATIVE_PREFIX).and_then(|rest| rest.split_once(':')) {
        Some((host, name)) if host.contains('%') => {
            (host.replace("%3A", ":").replace("%25", "%").into(), name)
        }
        Some((host, name)) => (host.into(), name),
        None => (DEFAULT.into(), native),
    }
}

/// Returns the name of a queue or exchange within its virtual host.
pub fn local(native: &str) -> &str {
    split(native).1
}

/// If `topic` has the prefix of `/` although [`native`] adds none, as `vhost:/:a@b` does, returns
/// the name by which AMQP clients know that stream.
pub fn stream_alias(topic: &str) -> Option<&str> {
    let name = topic.strip_prefix(NATIVE_PREFIX)?.strip_prefix(DEFAULT)?.strip_prefix(':')?;
    (!name.is_empty() && !name.starts_with(NATIVE_PREFIX)).then_some(name)
}

/// Whether `name` is the broker-internal name of a queue or exchange in `host`.
pub fn contains(host: &str, name: &str) -> bool {
    native(host, local(name)) == name
}

/// If `native` is the broker-internal name of a virtual host's default exchange, returns that
/// virtual host.
pub fn of_default_exchange(native: &str) -> Option<Cow<'_, str>> {
    let (host, name) = split(native);
    (name.is_empty() && !native.is_empty()).then_some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_do_not_collide_across_virtual_hosts() {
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
