//! Applies catalog commands, one file per command or group of commands. Each command validates
//! before it writes, so a rejected command changes nothing.

mod access;
mod add_shards;
mod alter_topic;
mod autopilot;
mod bind;
mod create_topic;
mod delete_topic;
mod exchange;
mod feature_level;
mod grace;
mod init_cluster;
mod join_node;
mod kafka;
mod moves;
mod node_state;
mod parameter;
mod place_shard;
mod producer_ids;
mod record_backup;
mod repeat;
mod restore;
mod restore_access;
mod restore_target;
mod schemas;
mod subscription;
mod suspend;
mod switch;

use kontiki_storage::batch::WriteBatch;

use self::delete_topic::mark_purged as purge;
use self::exchange::delete;
use self::place_shard::mark_lost;
use self::subscription::{set_filter, set_label, set_owner};
use self::suspend::resume;
use super::{Catalog, Command, Reply};
use crate::catalog::effect::Effect;
use crate::rejection::Rejection;
use crate::restore::{RestoreCommand, RestoreStatus};
use crate::stamp::Stamp;

impl Catalog {
    /// Applies one committed command: updates the state, adds the changed rows to `batch`, and adds
    /// notifications for the broker to `effects`.
    ///
    /// # Errors
    /// A [`Rejection`], which is committed like a reply.
    pub fn apply(
        &mut self,
        stamp: Stamp,
        command: &Command,
        batch: &mut WriteBatch,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let outcome =
            restore::check(self, command).and_then(|()| self.dispatch(stamp, command, batch));
        exchange::auto_delete(self, batch);
        self.finish_command(outcome.is_ok(), batch, effects);
        outcome
    }

    /// Applies one step of a restore, as [`apply`](Self::apply) applies a command.
    ///
    /// # Errors
    /// A [`Rejection`], which is committed like a reply.
    pub fn restore(
        &mut self,
        command: &RestoreCommand,
        batch: &mut WriteBatch,
        effects: &mut Vec<Effect>,
    ) -> Result<RestoreStatus, Rejection> {
        let outcome = restore::apply(self, command, batch);
        self.finish_command(outcome.is_ok(), batch, effects);
        outcome
    }

    fn finish_command(
        &mut self,
        is_accepted: bool,
        batch: &mut WriteBatch,
        effects: &mut Vec<Effect>,
    ) {
        if std::mem::take(&mut self.changed) {
            assert!(is_accepted, "a rejected command changed the catalog");
            self.advance_version(batch);
            effects.push(Effect::CatalogChanged { version: self.version() });
            effects.extend(self.routing_changes.drain(..).map(Effect::RoutingChanged));
        }
    }

    fn dispatch(
        &mut self,
        stamp: Stamp,
        command: &Command,
        batch: &mut WriteBatch,
    ) -> Result<Reply, Rejection> {
        match command {
            Command::InitCluster(init) => init_cluster::apply(self, stamp, init, batch),
            Command::JoinNode(spec) => join_node::join(self, stamp, spec, batch),
            Command::UpdateNode(spec) => join_node::update(self, spec, batch),
            Command::DrainNode { node } => node_state::drain(self, *node, batch),
            Command::ActivateNode { node } => node_state::activate(self, *node, batch),
            Command::RemoveNode { node } => node_state::remove(self, *node, batch),
            Command::MarkReplicaLost { shard, replica } => mark_lost(self, *shard, *replica, batch),
            Command::CreateTopic(create) => create_topic::create(self, stamp, create, &[], batch),
            Command::CreateTopicOn { create, preferred } => {
                create_topic::create(self, stamp, create, preferred, batch)
            }
            Command::DelayAutoCreation(name) => self.delay_auto_creation(stamp, name, batch),
            Command::AlterTopic(alter) => alter_topic::apply(self, alter, batch),
            Command::AddPartitions { topic, total, validate_only } => {
                create_topic::add_partitions(self, *topic, *total, *validate_only, batch)
            }
            Command::DeleteTopic { topic } => delete_topic::delete(self, stamp, *topic, batch),
            Command::PartitionsPurged { topic, partitions: ids } => purge(self, *topic, ids, batch),
            Command::PlaceShard { shard, version, nodes, reason } => {
                place_shard::place(self, *shard, *version, nodes, *reason, batch)
            }
            Command::CommitPlacement { shard, version, voters } => {
                place_shard::commit(self, *shard, *version, voters, batch)
            }
            Command::Move(command) => moves::apply(self, stamp, command, batch),
            Command::Grace(topic, change) => grace::apply(self, stamp, *topic, *change, batch),
            Command::SetAutopilot(mode) => autopilot::apply(self, *mode, batch),
            Command::RecordOutages(outages) => autopilot::record_outages(self, outages, batch),
            Command::AddShards { total, unavailable } => {
                add_shards::apply(self, *total, unavailable.as_deref(), batch)
            }
            Command::AllocateProducerIds { count } => producer_ids::apply(self, *count, batch),
            Command::SetFeatureLevel { level } => feature_level::raise(self, *level, batch),
            Command::SetLimits { limits } => feature_level::set_limits(self, *limits, batch),
            Command::CreateExchange(create) => exchange::create(self, stamp, create, batch),
            Command::DeleteExchange { name, if_unused } => delete(self, name, *if_unused, batch),
            Command::AlterExchange(alter) => exchange::alter(self, alter, batch),
            Command::SetParameter(set) => parameter::set(self, set, batch),
            Command::ClearParameter(key) => parameter::clear(self, stamp, key, batch),
            Command::LabelExchange { name, set, remove, expected } => {
                exchange::label(self, name, set, remove, expected.as_ref(), batch)
            }
            Command::Bind(bind) => bind::bind(self, stamp, bind, batch),
            Command::Unbind { route } => bind::unbind(self, route, batch),
            Command::ResumeBinding { binding, queue } => resume(self, *binding, *queue, batch),
            Command::CreateSubscription(create) => subscription::create(self, stamp, create, batch),
            Command::DeleteSubscription { name } => subscription::delete(self, name, batch),
            Command::SetFeedLabel { name, label } => set_label(self, name, label, batch),
            Command::SetFeedFilter(change) => set_filter(self, change, batch),
            Command::SetFeedOwner(name, owner) => set_owner(self, name, owner.as_deref(), batch),
            Command::RecordBackup { time_ms } => record_backup::apply(self, stamp, *time_ms, batch),
            Command::Schemas(command) => schemas::apply(self, stamp, command, batch),
            Command::CreateUser(create) => access::create_user(self, stamp, create, batch),
            Command::AlterUser(alter) => access::alter_user(self, stamp, alter, batch),
            Command::DeleteUser { name } => access::delete_user(self, name, batch),
            Command::CreateRole { name } => access::create_role(self, stamp, name, batch),
            Command::DeleteRole { name } => access::delete_role(self, name, batch),
            Command::AddRule { rule } => access::add_rule(self, stamp, rule, batch),
            Command::DeleteRule { number } => access::delete_rule(self, *number, batch),
            Command::Kafka(command) => kafka::apply(self, stamp, command, batch),
        }
    }
}
