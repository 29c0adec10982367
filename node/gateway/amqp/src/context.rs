//! State shared between a connection and its channels.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use amq_protocol::types::AMQPValue;
use kontiki_broker::memory::Memory;
use tokio::sync::watch;

use crate::gauge::Gauge;
use crate::options::Options;
use crate::output::Output;
use crate::registry::{ChannelInfo, Registration};
use crate::topology::VirtualHost;
use crate::wire::encode::{method, short};

/// The side that closed a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EndedBy {
    /// The client closed the connection. Unacknowledged deliveries count as failed attempts.
    Client,
    /// The node closed the connection, for example to restart. Unacknowledged deliveries do not
    /// count as failed attempts.
    Node,
}

/// State shared between a connection and its channel tasks.
pub(crate) struct ConnectionContext {
    pub(crate) options: Arc<Options>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) output: Arc<Output>,
    pub(crate) registration: Registration,
    pub(crate) user: String,
    pub(crate) frame_max: usize,
    /// Number of bytes that were read from the client but not yet processed.
    pub(crate) backlog: Arc<Gauge>,
    pub(crate) consumers: Arc<Gauge>,
    pub(crate) ended_by: OnceLock<EndedBy>,
    /// The connection's virtual host. Replaced when the client's permissions change.
    host: watch::Sender<Arc<VirtualHost>>,
    /// A copy of [`VirtualHost::may_impersonate`], so that a publish does not lock `host`.
    may_impersonate: AtomicBool,
    /// The `user-id` that identifies the client's messages.
    user_id: String,
    blocks: AtomicUsize,
}

/// Guard that keeps the connection blocked until it is dropped.
pub(crate) struct BlockedGuard<'a>(&'a ConnectionContext);

impl ConnectionContext {
    pub(crate) fn new(
        options: &Arc<Options>,
        host: VirtualHost,
        registration: Registration,
    ) -> Self {
        let memory = host.session().memory();
        let user = registration.info().user.clone();
        let frame_max = registration.info().frame_max as usize;
        Self {
            options: Arc::clone(options),
            output: Output::new(&memory),
            memory,
            registration,
            user_id: host.session().client().user_id(&user),
            user,
            frame_max,
            backlog: Gauge::new(options.unconfirmed_bytes_max),
            consumers: Gauge::new(options.consumers_max),
            ended_by: OnceLock::new(),
            may_impersonate: AtomicBool::new(host.may_impersonate()),
            host: watch::Sender::new(Arc::new(host)),
            blocks: AtomicUsize::new(0),
        }
    }

    pub(crate) fn host(&self) -> Arc<VirtualHost> {
        Arc::clone(&self.host.borrow())
    }

    /// Returns a receiver that is notified when the client's permissions change.
    pub(crate) fn watch_host(&self) -> watch::Receiver<Arc<VirtualHost>> {
        self.host.subscribe()
    }

    pub(crate) fn set_host(&self, host: VirtualHost) {
        self.may_impersonate.store(host.may_impersonate(), Ordering::Relaxed);
        self.host.send_replace(Arc::new(host));
    }

    /// Returns the only `user-id` that the client may publish with; `None` if it may use any.
    pub(crate) fn required_user_id(&self) -> Option<&str> {
        (!self.may_impersonate.load(Ordering::Relaxed)).then_some(self.user_id.as_str())
    }

    /// Updates the information that this node reports about one channel of the connection.
    pub(crate) fn update_channel_info(&self, channel: u16, change: impl FnOnce(&mut ChannelInfo)) {
        if let Some(info) = self.registration.info().channels.get_mut(&channel) {
            change(info);
        }
    }

    /// Whether the client has advertised a capability.
    pub(crate) fn client_supports(&self, capability: &str) -> bool {
        has_capability(&self.registration.info().client_properties, capability)
    }

    /// Marks the connection as blocked, and sends `connection.blocked` if the client supports it.
    pub(crate) fn block(&self, reason: &str) -> BlockedGuard<'_> {
        self.blocks.fetch_add(1, Ordering::SeqCst);
        self.notify_blocked(reason);
        BlockedGuard(self)
    }

    fn notify_blocked(&self, reason: &str) {
        // Hold this lock while sending, so that notifications from different channels stay in
        // order.
        let mut info = self.registration.info();
        let blocked = self.blocks.load(Ordering::SeqCst) > 0;
        let changed = std::mem::replace(&mut info.blocked, blocked) != blocked;
        if changed && has_capability(&info.client_properties, "connection.blocked") {
            let method = match blocked {
                true => method!(Connection, connection::Blocked { reason: short(reason) }),
                false => method!(Connection, connection::Unblocked {}),
            };
            self.output.method(0, &method);
        }
    }
}

impl Drop for BlockedGuard<'_> {
    fn drop(&mut self) {
        self.0.blocks.fetch_sub(1, Ordering::SeqCst);
        self.0.notify_blocked("");
    }
}

pub(crate) fn has_capability(properties: &amq_protocol::types::FieldTable, name: &str) -> bool {
    let all = properties.inner().get("capabilities").and_then(AMQPValue::as_field_table);
    all.and_then(|all| all.inner().get(name)) == Some(&AMQPValue::Boolean(true))
}
