//! Members of a group with server-side assignment: sessions, subscriptions and epoch checks.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use kontiki_state::group::TopicPartition;
use kontiki_state::mutant::{self, Mutant};
use kontiki_storage::id::TopicId;

use super::ConsumerGroup;
use crate::coordinator::assign::Assignor;
use crate::coordinator::context::{Context, Token, Topics};
use crate::coordinator::messages::{
    Committer, GroupRejection, Heartbeat, MemberInfo, UnchangedPart,
};
use crate::coordinator::partitions::Partitions;
use crate::coordinator::session::SessionTimer;
use crate::coordinator::stored::StoredConsumerMember;

/// A member: its stored row and the state that exists only in the coordinator's memory.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) row: StoredConsumerMember,
    session: SessionTimer,
    /// Deadline by which the member must acknowledge its pending revocations. For a classic member,
    /// also the deadline of a join or sync that it owes.
    pub(super) revoke_until: Option<u64>,
    pub(super) long_poll: Option<LongPoll>,
    /// Newly assigned partitions, each with the deadline until which the member's heartbeats may
    /// still omit it from their owned partitions.
    pub(super) recently_assigned: BTreeMap<TopicPartition, u64>,
    /// The partitions that a Kafka client was granted after the response to its last report, and
    /// without a new epoch. Its heartbeats do not show whether it has received them.
    pub(super) unconfirmed: Partitions,
    /// Whether the member has reported its current assignment to this coordinator.
    pub(super) has_acknowledged: bool,
}

/// A heartbeat whose response is deferred until the member's epoch or assignment changes.
#[derive(Debug)]
pub(super) struct LongPoll {
    pub(super) token: Token,
    pub(super) until: u64,
    /// The member's epoch when the heartbeat arrived. The heartbeat is answered as soon as the
    /// epoch changes.
    pub(super) epoch: i32,
    /// The member's assignment when the heartbeat arrived. The heartbeat is answered as soon as the
    /// assignment changes.
    pub(super) assignment: Partitions,
}

impl Member {
    pub(super) fn load(row: StoredConsumerMember, now: u64) -> Self {
        let session = SessionTimer::start(now, row.session_ms, row.silence);
        let revokes = !row.revoking.0.is_empty();
        let revoke_until = revokes.then(|| now + u64::from(row.rebalance_ms));
        Self {
            row,
            session,
            revoke_until,
            long_poll: None,
            recently_assigned: BTreeMap::new(),
            unconfirmed: Partitions::default(),
            has_acknowledged: false,
        }
    }

    pub(super) fn record_heartbeat(&mut self, now: u64) {
        let endless = mutant::is(Mutant::GroupKeepsSilent);
        let session_ms = if endless { u32::MAX } else { self.row.session_ms };
        self.session = SessionTimer::start(now, session_ms, None);
    }

    /// Updates the row's silence, and returns whether it has changed.
    pub(super) fn update_silence(&mut self, now: u64) -> bool {
        let silence = self.session.silence(now).filter(|_| self.long_poll.is_none());
        std::mem::replace(&mut self.row.silence, silence) != silence
    }

    /// Whether the session has timed out, or the member did not revoke partitions in time.
    pub(super) fn has_expired(&self, now: u64) -> bool {
        let silent = self.long_poll.is_none() && self.session.is_expired(now);
        silent || self.revoke_until.is_some_and(|until| until <= now)
    }

    pub(super) fn due_ms(&self) -> u64 {
        let session = self.session.due_ms(self.row.silence);
        let due = self.long_poll.as_ref().map_or(session, |long_poll| long_poll.until);
        self.revoke_until.map_or(due, |until| until.min(due))
    }

    /// Starts the rebalance timeout, unless it is running.
    pub(super) fn start_rebalance_timeout(&mut self, now: u64) {
        self.revoke_until.get_or_insert(now + u64::from(self.row.rebalance_ms));
    }

    pub(super) fn is_classic(&self) -> bool {
        self.row.classic_protocols.is_some()
    }

    /// Returns the member's preferred assignor. A classic member has no preference.
    pub(super) fn assignor(&self) -> Option<Assignor> {
        let named = self.row.assignor.as_deref().and_then(Assignor::from_name);
        (!self.is_classic()).then(|| named.unwrap_or_default())
    }

    /// Rejects a request from a connection that a newer one of the same member has replaced.
    pub(super) fn check_connection(&self, connection: Option<u32>) -> Result<(), GroupRejection> {
        let is_replaced = connection
            .is_some_and(|connection| connection != 0 && connection != self.row.connection);
        if is_replaced { Err(GroupRejection::InstanceFenced) } else { Ok(()) }
    }

    /// Validates a heartbeat's epoch. It must be the current one, or an earlier one if the member
    /// missed a response.
    pub(super) fn check_epoch(&self, request: &Heartbeat) -> Result<(), GroupRejection> {
        self.check_connection(request.connection)?;
        let StoredConsumerMember { epoch, previous_epoch, assigned, revoking, is_absent, .. } =
            &self.row;
        if *is_absent {
            return Err(GroupRejection::UnknownMember);
        }
        let reported = u32::try_from(request.epoch).unwrap_or(0);
        let missed_response = || {
            let owned = request.owned.as_ref()?;
            let is_assigned = |at| assigned.0.contains_key(at) || revoking.0.contains_key(at);
            // Normally only the previous epoch is accepted. If another node forwards the
            // heartbeats, several responses in a row can be lost, so accept any earlier epoch.
            let is_earlier_epoch =
                reported == *previous_epoch || request.connection.is_some() && reported < *epoch;
            (is_earlier_epoch && owned.0.iter().all(is_assigned)).then_some(())
        };
        if reported == *epoch || missed_response().is_some() {
            return Ok(());
        }
        Err(GroupRejection::EpochFenced)
    }

    /// Applies a heartbeat's settings. Returns whether the group needs a new assignment.
    pub(super) fn update(&mut self, context: &mut Context<'_>, request: Heartbeat) -> bool {
        let row = &mut self.row;
        // A gRPC member sends its timeout only when it connects. A Kafka member has the group's.
        let is_kafka = request.connection.is_none();
        let fallback = if is_kafka { context.limits.session_ms } else { row.session_ms };
        let session_ms = request.session_ms.unwrap_or(fallback);
        *context.changed |= row.session_ms != session_ms;
        row.session_ms = session_ms;
        row.rebalance_ms = request.rebalance_ms.unwrap_or(row.rebalance_ms);
        if request.connection == Some(0) {
            // A removed member rejoins with the same id but a new row. A random first number keeps
            // its earlier connections fenced; half of the range is left for reconnects.
            let previous =
                if row.connection == 0 { (context.env.random)() / 2 } else { row.connection };
            row.connection = previous + 1;
            *context.changed = true;
            // A successful response would give the replaced connection the new connection number.
            // The error is one on which clients reconnect, because `request` may be a delayed one
            // from a connection that the client has abandoned.
            if let Some(replaced) = self.long_poll.take() {
                context.respond(replaced.token, Err(GroupRejection::EpochStale));
            }
        }
        let mut changed = false;
        if let Some(mut subscription) = request.subscription {
            match request.unchanged {
                Some(UnchangedPart::Topics) => {
                    subscription.topics.clone_from(&row.subscription.topics)
                }
                Some(UnchangedPart::Pattern) => {
                    subscription.pattern.clone_from(&row.subscription.pattern)
                }
                None => {}
            }
            changed |= row.subscription != subscription;
            row.subscription = subscription;
        }
        if let Some(assignor) = request.assignor {
            changed |= row.assignor.as_ref() != Some(&assignor);
            row.assignor = Some(assignor);
        }
        self.record_heartbeat(context.now());
        changed
    }

    /// Returns the member's subscribed topics and their partition counts.
    pub(super) fn resolve(
        &self,
        topics: &dyn Topics,
    ) -> Result<BTreeMap<TopicId, u32>, GroupRejection> {
        let subscription = &self.row.subscription;
        let named = subscription.topics.iter().filter_map(|name| topics.named(name));
        let mut found: BTreeMap<TopicId, u32> = named.collect();
        if let Some(pattern) = &subscription.pattern {
            found.extend(topics.matching(pattern).ok_or(GroupRejection::InvalidPattern)?);
        }
        Ok(found)
    }

    /// Checks the member epoch of an offset commit. An older epoch is accepted for partitions that
    /// the member has owned ever since that epoch.
    pub(super) fn check_commit(
        &self,
        by: &Committer,
        partitions: &Partitions,
    ) -> Result<(), GroupRejection> {
        self.check_connection(by.connection)?;
        let epoch = by.epoch.unwrap_or(0);
        let rejection = match epoch.cmp(&self.row.epoch) {
            Ordering::Equal => return Ok(()),
            Ordering::Less if self.has_owned_since(epoch, partitions) => return Ok(()),
            Ordering::Less => GroupRejection::EpochStale,
            Ordering::Greater => GroupRejection::EpochFenced,
        };
        Err(if self.is_classic() { GroupRejection::IllegalGeneration } else { rejection })
    }

    /// Checks an offset commit in a transaction.
    pub(super) fn check_transactional(
        &self,
        by: &Committer,
        partitions: &Partitions,
    ) -> Result<(), GroupRejection> {
        let checked = self.check_commit(by, partitions);
        let is_kafka_client = self.row.connection == 0;
        if is_kafka_client {
            // Kafka reports a wrong member epoch to the producer as an illegal generation.
            return checked.map_err(|_| GroupRejection::IllegalGeneration);
        }
        // A gRPC member's plain commit passes through its stream, which knows its partitions. A
        // unit of work does not, so ownership is checked here even for the current epoch.
        match checked {
            Ok(()) if self.has_owned_since(by.epoch.unwrap_or(0), partitions) => Ok(()),
            Ok(()) | Err(GroupRejection::EpochStale) => Err(GroupRejection::NotAssigned),
            Err(rejection) => Err(rejection),
        }
    }

    /// Whether the member has owned all `partitions` without interruption since `epoch`. It owns a
    /// revoked partition until it releases it.
    fn has_owned_since(&self, epoch: u32, partitions: &Partitions) -> bool {
        let StoredConsumerMember { assigned, revoking, .. } = &self.row;
        let since = |at| assigned.0.get(at).or_else(|| revoking.0.get(at)).copied();
        partitions.0.iter().all(|at| since(at).is_some_and(|since| since <= epoch))
    }
}

impl ConsumerGroup {
    /// Adds a member that joins or rejoins. The member starts without partitions.
    pub(super) fn add_member(
        &mut self,
        context: &Context<'_>,
        id: &str,
        info: &MemberInfo,
        is_classic: bool,
    ) -> Result<(), GroupRejection> {
        let previous = info.instance.as_deref().and_then(|name| self.find_instance(name));
        if let Some(previous) = previous.filter(|previous| previous != id) {
            // In the classic protocol, a static member does not announce that it leaves, and the
            // newest client with its instance id takes over.
            let member = &self.members[&previous];
            if !(member.row.is_absent || member.is_classic() || is_classic) {
                return Err(GroupRejection::InstanceInUse);
            }
            let member = self.members.remove(&previous).expect("the id comes from the member map");
            self.members.insert(id.to_owned(), member);
        }
        let is_new = !self.members.contains_key(id);
        if is_new && self.members.len() >= context.limits.members_max {
            return Err(GroupRejection::Full);
        }
        let new = || Member::load(StoredConsumerMember::default(), context.now());
        let member = self.members.entry(id.to_owned()).or_insert_with(new);
        if is_new || member.row.classic_protocols.take().is_some() {
            member.row.session_ms = context.limits.session_ms;
            member.row.rebalance_ms = context.limits.rebalance_ms;
        }
        member.row.info.clone_from(info);
        member.row.is_absent = false;
        member.row.revoking.0.clear();
        member.row.assigned.0.clear();
        member.recently_assigned.clear();
        member.unconfirmed.0.clear();
        member.revoke_until = None;
        Ok(())
    }
}
