//! Findings, and the clients that they name.

use std::time::Duration;

use futures_util::future::join_all;
use kontiki_access::Kind;
use kontiki_base::{Code, Error, Kind as ErrorKind};
use kontiki_cluster::ClusterDescription;
use kontiki_groups::coordinator::Committer;
use kontiki_queues::Receive;
use kontiki_shards::boxed;
use kontiki_storage::id::NodeId;
use tokio::time::{Instant, sleep};

use crate::activity::{GroupUse, VisibleActivity};
use crate::counters::Verb;
use crate::diagnosis::{self, ClientInfo, Diagnosis, LIMIT_MAX, Query, Visitor};
use crate::session::Session;

/// The longest wait for complete statistics, and the interval at which they are checked.
const COMPLETE_WAIT: Duration = Duration::from_secs(4);
const COMPLETE_CHECK: Duration = Duration::from_millis(50);

impl Session {
    /// Returns the findings on the objects that the client may describe. Waits a few seconds for
    /// statistics that are complete and newer than the call.
    ///
    /// # Errors
    /// The query is invalid or names no visible object, or the client exceeds its rate limit.
    #[boxed]
    pub async fn diagnose(&self, query: &Query<'_>) -> Result<Diagnosis, Error> {
        let call = self.caller.start(Verb::Diagnose, "")?;
        if !(1..=LIMIT_MAX).contains(&query.limit) {
            return call.finish(Err(Error::invalid(
                "limit",
                query.limit,
                &format!("1 to {LIMIT_MAX}"),
            )));
        }
        let started = Instant::now();
        let (activity, is_current) = loop {
            let activity = self.visible_activity(self.services.monitoring.activity().await);
            let is_current = activity.sampled_at() >= Some(started) && activity.is_complete();
            if is_current || started.elapsed() >= COMPLETE_WAIT {
                break (activity, is_current);
            }
            self.services.monitoring.sampler.wake();
            sleep(COMPLETE_CHECK).await;
        };
        let has_match = query.has_match(&activity);
        if is_current && !has_match {
            let call = call.ensure(self.require_restored())?;
            let kind = query.kind.map_or("queue, group or subscription", Kind::name);
            let detail = format!(
                "no {kind} is named {:?}, or you may not describe it: check the name",
                &query.name[..query.name.floor_char_boundary(1_024)]
            );
            return call.finish(Err(Error::new(ErrorKind::NotFound, Code::INVALID_FIELD, detail)));
        }
        let mut found = self.findings(&activity, query).await;
        found.is_complete &= has_match;
        call.finish(Ok(found))
    }

    /// Like [`diagnose`](Self::diagnose), from statistics that the client has already requested.
    pub async fn findings(&self, activity: &VisibleActivity, query: &Query<'_>) -> Diagnosis {
        let mut found = self.services.monitoring.findings.select(activity, query);
        Box::pin(diagnosis::name_clients(&self.services.monitoring, &mut found.findings)).await;
        found
    }

    /// Returns the nodes of `cluster` that are low on client memory, each with a description.
    #[boxed]
    pub async fn memory_shortages(&self, cluster: &ClusterDescription) -> Vec<(NodeId, String)> {
        let ask = |node: NodeId| async move {
            let shortage = self.services.memory_shortage(node).await?;
            Some((node, shortage))
        };
        let pending: Vec<_> = cluster.nodes.iter().map(|it| ask(it.node)).collect();
        join_all(pending).await.into_iter().flatten().collect()
    }

    /// Returns a queue's consumers on all nodes, starting with the one with the oldest lease.
    #[boxed]
    pub async fn queue_consumers(&self, queue: &str) -> Result<Vec<ClientInfo>, Error> {
        let call = self.caller.start(Verb::DescribeQueue, queue)?;
        let call = call.ensure(self.services.queues.queue(queue).map(drop))?;
        call.finish(
            Ok(Box::pin(diagnosis::queue_consumers(&self.services.monitoring, queue)).await),
        )
    }

    /// Notes the client of a receive. A connected consumer is noted only once.
    pub(super) fn record_consumer(&self, receive: &Receive) {
        let attachment = receive.attachment.as_ref();
        if attachment.is_none_or(|it| it.mark_listed()) {
            let name = receive.recipient.name.as_deref().unwrap_or(&receive.consumer);
            let visitor = Visitor { name, attachment, ..self.visitor() };
            self.services.monitoring.clients.record(Kind::Queue, &receive.queue, &visitor);
        }
    }

    /// Notes that the client uses a group, a subscription or a transaction.
    pub(super) fn record_client(&self, kind: Kind, object: &str) {
        self.services.monitoring.clients.record(kind, object, &self.visitor());
        if kind == Kind::Group {
            self.record_group(object, GroupUse::Member);
        }
    }

    /// Notes that the client commits for a group, which runs while one without members does.
    pub(super) fn record_commit(&self, group: &str, by: &Committer) {
        let how = if by.member.is_empty() { GroupUse::Standalone } else { GroupUse::Member };
        self.record_group(group, how);
    }

    pub(super) fn record_group(&self, group: &str, how: GroupUse) {
        self.services.monitoring.readers.note(self.address, |it| it.use_group(group, how));
    }

    fn visitor(&self) -> Visitor<'static> {
        let (address, protocol) = (self.address, self.caller.protocol.name());
        Visitor { name: "", address, protocol, attachment: None, now_ms: self.time_ms() }
    }
}
