//! Prepares the messages of a publish and finds their destinations. It stores nothing.

use kontiki_base::discards::Reason;
use kontiki_base::filters::YieldBudget;
use kontiki_base::{Code, Error, Kind};
use kontiki_records::Header;
use kontiki_state::catalog::host;
use kontiki_storage::id::TopicId;
use tokio::time::{Instant, timeout_at};

use crate::exchanges::compiled::Content;
use crate::exchanges::keys::{self, EXCHANGE, ROUTING_KEY};
use crate::exchanges::publish::Publication;
use crate::messages::message::NewMessage;
use crate::state::Queues;

/// Routes the messages that one request publishes to an exchange.
pub struct PublishRouter<'a> {
    queues: &'a Queues,
    exchange: &'a str,
    /// Whether the exchange applies `x-delay` headers.
    is_delayed: bool,
    now_ms: i64,
    deadline: Instant,
    turn: YieldBudget,
}

impl Queues {
    /// Returns a router whose bindings include every acknowledged change.
    ///
    /// # Errors
    /// The exchange is unknown or internal, or the catalog is unavailable until `deadline`.
    pub async fn publish_router<'a>(
        &'a self,
        exchange: &'a str,
        deadline: Instant,
    ) -> Result<PublishRouter<'a>, Error> {
        self.node.ensure_current_catalog(deadline).await?;
        let is_delayed = self.may_publish(exchange)?;
        let (now_ms, turn) = (self.node.timestamp_ms(), YieldBudget::default());
        Ok(PublishRouter { queues: self, exchange, is_delayed, now_ms, deadline, turn })
    }

    /// Counts the binding filters that failed on a message for `exchange`.
    pub(crate) fn count_filter_errors(&self, exchange: &str, errors: u64) {
        self.metrics.binding_filter_errors.inc_by(errors);
        self.node.discards.record(Reason::BindingFilter, exchange, errors);
    }

    /// Checks that clients may publish to an exchange, and returns whether it delays messages.
    fn may_publish(&self, exchange: &str) -> Result<bool, Error> {
        if host::local(exchange).is_empty() {
            return Ok(false);
        }
        let known = self.exchange_info(exchange)?;
        if known.internal {
            let detail = format!(
                "exchange {exchange:?} is internal: publish to an exchange that is bound to it"
            );
            return Err(Error::new(Kind::Denied, Code::INTERNAL_EXCHANGE, detail));
        }
        Ok(known.delayed)
    }
}

impl PublishRouter<'_> {
    /// Adds the delay and the routing headers to the request's message with index `at`. Returns its
    /// queues and streams, some of which may have been deleted meanwhile.
    ///
    /// # Errors
    /// A key is invalid or names no required queue, the exchange was deleted, or the deadline has
    /// passed.
    pub async fn route(
        &mut self,
        at: usize,
        publication: &mut Publication,
    ) -> Result<Vec<TopicId>, Error> {
        let (queues, exchange) = (self.queues, self.exchange);
        if self.is_delayed {
            apply_delay(&mut publication.message);
        }
        add_routing_headers(publication, exchange);
        let about = |error: Error| error.about(format_args!("messages[{at}]"));
        publication.check_keys().map_err(about)?;
        if publication.requires_queues && host::local(exchange).is_empty() {
            queues.require_queues(exchange, &publication.keys()).map_err(about)?;
            // The queue may still be deleted before it stores the message.
            publication.mandatory = true;
        }
        let timed_out = || Error::leader_timeout(&format!("exchange {exchange:?}"));
        if Instant::now() >= self.deadline {
            return Err(timed_out());
        }
        let (keys, message) = (publication.keys(), &publication.message);
        let content = Content {
            headers: &message.headers,
            key: message.key.as_deref(),
            body: &message.body,
            timestamp_ms: self.now_ms,
            priority: message.priority,
        };
        // Binding filters can be slow, so enforce the deadline while routing.
        let routed = queues.route(exchange, &keys, content, &mut self.turn);
        let routed = timeout_at(self.deadline, routed).await.map_err(|_| timed_out())??;
        queues.count_filter_errors(exchange, routed.filter_errors);
        // Only now, so that binding filters do not see the keys.
        if publication.keeps_bcc {
            keys::store_bcc(&mut publication.message.headers, &publication.bcc);
        }
        Ok(routed.queues)
    }
}

/// Adds the exchange, routing key and CC headers to a message.
pub(super) fn add_routing_headers(publication: &mut Publication, exchange: &str) {
    let Publication { routing_key, cc, message, .. } = publication;
    let mut own = |name: &'static str, text: &str| {
        message.headers.push(Header::new(name, text.to_owned()));
    };
    own(EXCHANGE, if host::local(exchange).is_empty() { "" } else { exchange });
    own(ROUTING_KEY, routing_key);
    cc.iter().for_each(|key| own(keys::CC, key));
}

/// Applies a message's `x-delay` header. The message's time to live starts after the delay.
fn apply_delay(message: &mut NewMessage) {
    let header = message.headers.iter().find(|header| header.name == b"x-delay"[..]);
    let text = header.and_then(|header| std::str::from_utf8(header.value.as_deref()?).ok());
    // Some clients send every number as a float.
    let whole = text.and_then(|text| text.split('.').next()?.parse::<i64>().ok());
    if let Some(delay_ms) = whole.filter(|delay_ms| *delay_ms > 0) {
        message.delay_ms = Some(delay_ms);
        message.time_to_live_ms = message.time_to_live_ms.map(|ms| ms.saturating_add(delay_ms));
    }
}
