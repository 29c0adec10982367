//! `ListQueues` and `ListDeadLetterSourceQueues`.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine as _};
use kontiki_broker::Session;

use crate::call::{AuthorizedQueue, RequestContext};
use crate::fault::Fault;
use crate::wire::{Member, Writer};

const PAGE_MAX: u32 = 1_000;

/// A filter for listing queues.
#[derive(Clone, Copy)]
pub(super) struct QueueFilter<'a> {
    pub prefix: &'a str,
    /// Matches only queues with this dead-letter queue.
    pub dead_letter: Option<&'a str>,
}

pub(super) fn queues(call: &RequestContext<'_>, out: &mut Writer) -> Result<(), Fault> {
    let prefix = call.input.text("QueueNamePrefix")?.unwrap_or_default();
    let urls = page(call, QueueFilter { prefix, dead_letter: None }, out)?;
    if !urls.is_empty() {
        out.texts(Member::new("QueueUrls", "QueueUrl"), urls);
    }
    Ok(())
}

pub(super) fn sources(
    call: &RequestContext<'_>,
    queue: &AuthorizedQueue<'_>,
    out: &mut Writer,
) -> Result<(), Fault> {
    let urls = page(call, QueueFilter { prefix: "", dead_letter: Some(&queue.info.name) }, out)?;
    out.texts(Member::new("queueUrls", "QueueUrl"), urls);
    Ok(())
}

/// Returns the queue URLs of one page, and writes `NextToken` if there are more.
fn page(
    call: &RequestContext<'_>,
    filter: QueueFilter<'_>,
    out: &mut Writer,
) -> Result<Vec<String>, Fault> {
    let max_results = call.input.number("MaxResults", 1..=PAGE_MAX)?;
    let token = call.input.text("NextToken")?.unwrap_or_default();
    let after = BASE64.decode(token).ok().and_then(|name| String::from_utf8(name).ok());
    let after = after.ok_or_else(|| Fault::invalid("Invalid NextToken value."))?;
    let max = max_results.unwrap_or(PAGE_MAX) as usize;
    let names = filter.names(call.session, after, max + 1)?;
    // As in SQS, `NextToken` is returned only if `MaxResults` is set.
    if names.len() > max && max_results.is_some() {
        out.unescaped("NextToken", BASE64.encode(&names[max - 1]));
    }
    let origin = call.origin()?;
    Ok(names.iter().take(max).map(|name| call.options().queue_url(&origin, name)).collect())
}

impl QueueFilter<'_> {
    /// Returns the names of matching queues that sort after `after`. Stops reading once it has at
    /// least `min_count`.
    pub(super) fn names(
        self,
        session: &Session,
        mut after: String,
        min_count: usize,
    ) -> Result<Vec<String>, Fault> {
        let mut names = Vec::new();
        loop {
            let mut page = session.queue_infos(self.prefix, &after, PAGE_MAX)?;
            let is_last = page.len() < PAGE_MAX as usize;
            after = page.last().map(|queue| queue.name.clone()).unwrap_or_default();
            if self.dead_letter.is_some() {
                page.retain(|queue| queue.settings.dead_letter.as_deref() == self.dead_letter);
            }
            names.extend(page.into_iter().map(|queue| queue.name));
            if is_last || names.len() >= min_count {
                return Ok(names);
            }
        }
    }
}
