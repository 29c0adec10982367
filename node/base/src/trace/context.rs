//! Validates the headers of W3C Trace Context.

/// The header that names a message's trace and the span that created it.
pub const TRACEPARENT: &str = "traceparent";
/// The header with the tracing vendors' data for [`TRACEPARENT`].
pub const TRACESTATE: &str = "tracestate";
/// The longest `tracestate` that a [`TraceContext`] keeps, in bytes.
pub const TRACESTATE_BYTES_MAX: usize = 512;

/// A valid trace context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceContext {
    parent: String,
    state: String,
    is_sampled: bool,
}

impl TraceContext {
    /// Returns `None` if `parent` is malformed. Drops a `state` that is too long or not printable.
    pub fn parse(parent: &[u8], state: &[u8]) -> Option<Self> {
        let mut fields = str::from_utf8(parent).ok()?.trim().split('-');
        let mut hex = |digits: usize| {
            let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
            fields.next().filter(|field| field.len() == digits && field.bytes().all(is_digit))
        };
        let (version, trace, span, flags) = (hex(2)?, hex(32)?, hex(16)?, hex(2)?);
        // Only later versions may have further fields.
        let is_malformed = version == "ff" || version == "00" && fields.next().is_some();
        if is_malformed || [trace, span].iter().any(|id| id.bytes().all(|byte| byte == b'0')) {
            return None;
        }
        let is_usable = state.len() <= TRACESTATE_BYTES_MAX
            && state.iter().all(|byte| matches!(byte, b' '..=b'~' | b'\t'));
        Some(Self {
            parent: format!("00-{trace}-{span}-{flags}"),
            state: String::from_utf8_lossy(if is_usable { state } else { &[] }).into_owned(),
            is_sampled: u8::from_str_radix(flags, 16).ok()? & 1 == 1,
        })
    }

    /// Returns the context in a message's headers. Of several headers with one name, the last one
    /// applies.
    pub fn from_headers<'a>(
        headers: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Option<Self> {
        let (mut parent, mut state) = (None, None);
        for (name, value) in headers {
            if name == TRACEPARENT.as_bytes() {
                parent = value;
            } else if name == TRACESTATE.as_bytes() {
                state = value;
            }
        }
        Self::parse(parent?, state.unwrap_or_default())
    }

    /// Returns the `traceparent`, in version 00.
    pub fn parent(&self) -> &str {
        &self.parent
    }

    /// Returns the `tracestate`; empty if there is none.
    pub fn state(&self) -> &str {
        &self.state
    }

    /// Whether the sender records its trace.
    pub fn is_sampled(&self) -> bool {
        self.is_sampled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARENT: &str = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01";

    #[test]
    fn a_later_version_is_read_as_version_00() {
        let later = format!("07{}-more", &PARENT[2..]);
        let context = TraceContext::parse(later.as_bytes(), b"a=1").unwrap();
        assert_eq!((context.parent(), context.state()), (PARENT, "a=1"));
        assert!(context.is_sampled());
    }

    #[test]
    fn a_malformed_parent_is_no_context() {
        for parent in [
            String::new(),
            PARENT.to_uppercase(),
            PARENT[..54].to_owned(),
            format!("{PARENT}-more"),
            format!("ff{}", &PARENT[2..]),
            format!("00-{:032}-0123456789abcdef-01", 0),
            format!("{}{:016}-01", &PARENT[..36], 0),
            PARENT.replace("01", "é"),
        ] {
            assert_eq!(TraceContext::parse(parent.as_bytes(), b""), None, "{parent}");
        }
    }

    #[test]
    fn an_unusable_state_is_dropped_without_its_parent() {
        for state in [&b"a=1\nb=2"[..], b"a=\xff", &[b'a'; TRACESTATE_BYTES_MAX + 1]] {
            assert_eq!(TraceContext::parse(PARENT.as_bytes(), state).unwrap().state(), "");
        }
    }
}
