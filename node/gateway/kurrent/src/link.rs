//! Resolves links: events of type `$>` whose data is `revision@stream`.

use std::time::Duration;

use kontiki_broker::events::event::{Event, link_target};
use kontiki_broker::events::request::{Read, Source};
use kontiki_broker::{Error, Kind, Session};
use tokio::time::Instant;

/// The type of a link.
pub(crate) const LINK_TYPE: &str = kontiki_broker::events::event::LINK_TYPE;
/// Minimum delay before a throttled read is repeated, in milliseconds.
const RETRY_DELAY_MS_MIN: u32 = 10;
/// The longest wait for one link. The caller holds a page, whose memory may be what is missing.
const THROTTLED_MAX: Duration = Duration::from_secs(30);

/// An event as a client receives it.
#[derive(Debug)]
pub(crate) struct Resolved {
    /// The event itself, or the target of `link`. `None` if that target does not exist.
    pub(crate) event: Option<Event>,
    pub(crate) link: Option<Event>,
}

/// Reads the target of `event`, if it is a link and the client asked to resolve links.
pub(crate) async fn resolve(
    session: &Session,
    store: &str,
    event: Event,
    resolves_links: bool,
) -> Result<Resolved, Error> {
    if !resolves_links || event.content.event_type != LINK_TYPE {
        return Ok(Resolved { event: Some(event), link: None });
    }
    let Some((revision, stream)) = link_target(&event.content.data) else {
        return Ok(Resolved { event: None, link: Some(event) });
    };
    let deadline = Instant::now() + THROTTLED_MAX;
    let target = loop {
        let (source, at) = (Source::Stream(stream.to_owned()), Some(revision));
        let read = Read { source, start: at, end: at, limit: 1, ..Read::default() };
        match Box::pin(session.read_events(store, read)).await {
            Ok(mut page) => break page.events.pop(),
            // A link to an invalid name must not stop every reader that reaches it.
            Err(error) if error.kind == Kind::Invalid => break None,
            // The request quota slows a subscription down instead of ending it.
            Err(error) if error.kind == Kind::Throttled && Instant::now() < deadline => {
                let delay_ms = error.retry_after_ms.max(RETRY_DELAY_MS_MIN);
                tokio::time::sleep(Duration::from_millis(delay_ms.into())).await;
            }
            Err(error) => return Err(error),
        }
    };
    Ok(Resolved { event: target, link: Some(event) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_a_revision_and_a_stream() {
        assert_eq!(link_target(b"12@user-a@b"), Some((12, "user-a@b")));
        for invalid in [&b""[..], b"order", b"-1@order", b"1@\xff", b"1@", b"1@a\nb"] {
            assert_eq!(link_target(invalid), None);
        }
    }
}
