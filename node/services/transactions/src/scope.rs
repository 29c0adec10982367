//! Tells the retry of a unit of work from another application's unit with the same idempotency key.
//!
//! A retry can differ in its payloads, partitions, receipts and offsets, and bindings can change
//! before it. The scope therefore has only the names that the client chose as destinations.

use std::collections::BTreeSet;

use kontiki_events::store_name;
use kontiki_state::transaction::KeyScope;
use sha2::{Digest as _, Sha256};

use crate::unit::UnitWrite;

/// The kind of a destination, its name, and the routing key or the category of streams within it.
/// Stored keys have digests of these values, so they must not change.
type Name<'a> = [&'a str; 3];

/// Returns the scope of a unit that `user` submits.
pub(crate) fn of(writes: &[UnitWrite], user: Option<&str>) -> KeyScope {
    let (mut outputs, mut inputs) = (BTreeSet::<Name<'_>>::new(), BTreeSet::<Name<'_>>::new());
    for write in writes {
        match write {
            UnitWrite::Produce { topic, .. } => outputs.extend([["topic", topic.as_str(), ""]]),
            UnitWrite::Send { queue, .. } => outputs.extend([["queue", queue.as_str(), ""]]),
            UnitWrite::Publish { exchange, messages } => {
                for message in messages {
                    let keys = message.cc.iter().chain(&message.bcc).chain([&message.routing_key]);
                    outputs.extend(keys.map(|key| ["exchange", exchange.as_str(), key.as_str()]));
                }
            }
            UnitWrite::Append { store, append } => {
                let categories = append.events.iter().map(|event| category(&event.stream));
                outputs.extend(categories.map(|category| ["store", store_name(store), category]));
            }
            UnitWrite::Settle { queue, .. } => inputs.extend([["settle", queue.as_str(), ""]]),
            UnitWrite::Offsets { group, .. } => inputs.extend([["group", group.as_str(), ""]]),
            UnitWrite::Position { .. } => {}
        }
    }
    // The same work can arrive again from another source, so inputs count only if there is nothing
    // else to tell applications apart.
    let names = if outputs.is_empty() { inputs } else { outputs };
    KeyScope {
        destinations: digest(names.into_iter().flatten()),
        user: user.map(|user| digest([user])),
    }
}

/// Returns the cause for which a unit with the scope `new` is no repeat of one with `stored`, if
/// there is one. An equal fingerprint identifies the request if either the user or the
/// destinations are the same: a retry may have generated another routing key or stream name.
pub(crate) fn difference(
    stored: KeyScope,
    new: KeyScope,
    has_fingerprint: bool,
) -> Option<&'static str> {
    if has_fingerprint && stored.user.is_some() && stored.user == new.user {
        return None;
    }
    if stored.destinations != new.destinations {
        return Some("by a unit of work with other destinations");
    }
    let is_other_user = stored.user.zip(new.user).is_some_and(|(stored, new)| stored != new);
    (is_other_user && !has_fingerprint).then_some("by another user, and has no fingerprint")
}

/// Returns a stream's name without its id, which a retry may have generated again.
fn category(stream: &str) -> &str {
    stream.split_once('-').map_or(stream, |(category, _)| category)
}

fn digest<'a>(texts: impl IntoIterator<Item = &'a str>) -> [u8; 16] {
    let mut sha = Sha256::new();
    for text in texts {
        sha.update((text.len() as u64).to_be_bytes());
        sha.update(text);
    }
    sha.finalize()[..16].try_into().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use super::{KeyScope, difference, digest};

    #[test]
    fn only_the_same_user_with_a_fingerprint_repeats_to_other_destinations() {
        let scope = |destination: &str, user: Option<&str>| KeyScope {
            destinations: digest([destination]),
            user: user.map(|user| digest([user])),
        };
        for (first, second, has_fingerprint, is_repeat) in [
            (Some("ann"), Some("ann"), true, true),
            (Some("ann"), Some("ann"), false, false),
            (Some("ann"), Some("bob"), true, false),
            (None, None, true, false),
        ] {
            let cause = difference(scope("a", first), scope("b", second), has_fingerprint);
            assert_eq!(cause.is_none(), is_repeat, "{first:?} {second:?} {has_fingerprint}");
        }
    }
}
