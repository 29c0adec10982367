//! The identity of a persistent subscription, the native names derived from it, and its errors.

use kontiki_broker::feeds::PERSISTENT_PREFIX;
use md5::{Digest as _, Md5};
use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

use crate::error::{exception, missing};
use crate::event::stream_name;
use crate::projection::Projection;
use crate::wire;

/// The name of the whole store.
const ALL: &str = "$all";
const GROUP_BYTES_MAX: usize = 255;
/// Maximum number of characters that a group or stream contributes to a native name.
const NAME_PART_CHARS_MAX: usize = 64;

/// Identifies a persistent subscription within a store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Key {
    /// `None` for the whole store.
    pub(super) stream: Option<String>,
    pub(super) group: String,
}

/// Decodes the choice between a stream and the whole store, which is `None`.
pub(super) fn source(
    stream: Option<&wire::StreamName>,
    is_all: bool,
) -> Result<Option<String>, Status> {
    if is_all {
        return Ok(None);
    }
    Ok(Some(stream_name(stream)?).filter(|name| name != ALL))
}

impl Key {
    pub(super) fn new(
        stream: Option<&wire::StreamName>,
        is_all: bool,
        group: String,
    ) -> Result<Self, Status> {
        if group.is_empty() {
            return Err(missing("group name"));
        }
        if group.len() > GROUP_BYTES_MAX || group.chars().any(char::is_control) {
            return Err(Status::invalid_argument(format!(
                "the group name must have at most {GROUP_BYTES_MAX} bytes and no control characters"
            )));
        }
        Ok(Self { stream: source(stream, is_all)?, group })
    }

    /// Returns the stream's name, or `$all`.
    pub(super) fn source_name(&self) -> &str {
        self.stream.as_deref().unwrap_or(ALL)
    }

    pub(super) fn projection(&self) -> Option<Projection<'_>> {
        self.stream.as_deref().and_then(Projection::of)
    }

    /// Returns the stream, unless the subscription's cursors are positions in the whole store.
    pub(super) fn stored_stream(&self) -> Option<&str> {
        self.stream.as_deref().filter(|_| self.projection().is_none())
    }

    /// Returns the prefix of the subscription's feeds and queues. It starts with the group, so that
    /// an access rule can cover one group. The hash separates names that are shortened alike.
    pub(super) fn prefix(&self, store: &str) -> String {
        let (group, source) = (self.group.as_str(), self.source_name());
        let digest = Md5::digest([store, group, source].join("\0"));
        let hash = u64::from_be_bytes(std::array::from_fn(|index| digest[index]));
        format!("{PERSISTENT_PREFIX}{}.{}.{hash:016x}.", name_part(group), name_part(source))
    }

    pub(super) fn not_found(&self) -> Status {
        let message = format!("Subscription {} does not exist.", self.description());
        self.error(Code::NotFound, "persistent-subscription-does-not-exist", &message)
    }

    pub(super) fn exists(&self) -> Status {
        let message = format!("Subscription {} exists.", self.description());
        self.error(Code::AlreadyExists, "persistent-subscription-exists", &message)
    }

    /// Returns the error that ends a consumer's call after an update or deletion.
    pub(super) fn dropped(&self) -> Status {
        let message = format!("Subscription {} was dropped.", self.description());
        self.error(Code::Cancelled, "persistent-subscription-dropped", &message)
    }

    pub(super) fn too_many_consumers(&self, limit: i32) -> Status {
        let subscription = self.description();
        let message = format!(
            "Maximum subscriptions reached for subscription {subscription}: its maximum subscriber \
             count is {limit}."
        );
        self.error(Code::FailedPrecondition, "maximum-subscribers-reached", &message)
    }

    /// Returns the error for invalid settings, for which clients expect the code `INTERNAL`.
    pub(super) fn failed(&self, reason: &str) -> Status {
        let message = format!("Subscription {} failed: {reason}.", self.description());
        let [stream, group] = self.trailers();
        let trailers = [stream, group, ("reason", reason)];
        exception(Code::Internal, "persistent-subscription-failed", message, &trailers)
    }

    fn error(&self, code: Code, name: &str, message: &str) -> Status {
        exception(code, name, message, &self.trailers())
    }

    fn trailers(&self) -> [(&'static str, &str); 2] {
        [("stream-name", self.source_name()), ("group-name", self.group.as_str())]
    }

    pub(super) fn description(&self) -> String {
        let (group, source) = (self.group.escape_debug(), self.source_name().escape_debug());
        format!("group {group} on stream {source}")
    }
}

fn name_part(text: &str) -> String {
    let allowed = |char: char| if char.is_ascii_alphanumeric() || char == '-' { char } else { '_' };
    text.chars().take(NAME_PART_CHARS_MAX).map(allowed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::wire_name;

    fn key(stream: &str, group: &str) -> Result<Key, Status> {
        Key::new(Some(&wire_name(stream)), false, group.to_owned())
    }

    #[test]
    fn the_native_prefix_is_stable_and_differs_for_similar_names() {
        let prefix = |store: &str, stream: &str, group: &str| {
            key(stream, group).expect("valid").prefix(store)
        };
        assert_eq!(prefix("_events", "$all", "billing"), "kurrent.billing._all.68270c10b07574f8.");
        let first = prefix("_events", "a.b", "g");
        assert_ne!(first, prefix("_events", "a/b", "g"));
        assert_ne!(first, prefix("other", "a.b", "g"));
        let long = prefix("_events", &"ü".repeat(256), &"g".repeat(GROUP_BYTES_MAX));
        assert!(long.is_ascii() && long.len() < 200, "{long}");
    }

    #[test]
    fn a_key_needs_a_valid_group_and_a_source() {
        let all = Key::new(None, true, "g".to_owned()).expect("valid");
        assert_eq!(key("$all", "g").expect("valid"), all);
        assert!(Key::new(None, false, "g".to_owned()).is_err());
        for group in ["", "a\nb", &"g".repeat(GROUP_BYTES_MAX + 1)] {
            assert_eq!(key("s", group).expect_err("invalid").code(), Code::InvalidArgument);
        }
    }

    #[test]
    fn errors_have_the_texts_and_trailers_that_clients_parse() {
        let key = key("order-1", "billing").expect("valid");
        let status = key.too_many_consumers(2);
        assert!(status.message().starts_with("Maximum subscriptions reached"), "{status}");
        let trailer = |name: &str| status.metadata().get(name).and_then(|it| it.to_str().ok());
        assert_eq!(trailer("exception"), Some("maximum-subscribers-reached"));
        assert_eq!(trailer("stream-name"), Some("order-1"));
        assert_eq!(trailer("group-name"), Some("billing"));
    }
}
