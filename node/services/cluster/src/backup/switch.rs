//! The steps of a [planned switch](kontiki_state::switch). The client takes them in turn, because
//! the two clusters have no connection to each other.

use futures_util::future::try_join_all;
use kontiki_base::Error;
use kontiki_shards::{ProposeOptions, Retries, boxed};
use kontiki_state::Rejection;
use kontiki_state::catalog::Catalog;
use kontiki_state::shard::Command;
use kontiki_state::switch::{Decision, Fence, Phase, SwitchCommand};
use kontiki_storage::id::ShardId;

use crate::backup::Backups;

/// Maximum length of a cluster id.
const CLUSTER_ID_BYTES_MAX: usize = 64;

/// The steps of a switch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SwitchStep {
    /// The primary stops its writes.
    Fence,
    /// The standby takes over.
    Accept,
    /// The standby will never accept the switch.
    Refuse,
    /// The primary accepts writes again.
    Lift,
    /// The primary learns that the standby is promoted.
    Finish,
}

/// The identity of a switch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Switch {
    /// Its number among the primary's switches.
    pub number: u64,
    /// The primary's cluster id.
    pub primary: String,
    /// The standby's cluster id.
    pub standby: String,
}

/// A cluster's part in switches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SwitchStatus {
    /// The cluster's own id.
    pub cluster_id: String,
    /// Its last switch as a primary.
    pub fence: Option<Fence>,
    /// Its last decision as a standby.
    pub decision: Option<Decision>,
    /// The reason why it cannot become a standby.
    pub obstacle: Option<String>,
    /// Whether it holds only the default event store, which is an obstacle if it has events.
    pub only_default_store: bool,
}

impl SwitchStatus {
    /// Reads the status. Returns `None` before the cluster is bootstrapped.
    pub fn of(catalog: &Catalog) -> Option<Self> {
        let cluster = catalog.cluster()?;
        let only_default_store = catalog.only_default_store().is_some();
        let obstacle = match catalog.standby() {
            Some(_) => None,
            None if catalog.fence().is_some() || catalog.is_restoring() => {
                Some("it is fenced, or is being restored: use a new cluster".to_owned())
            }
            None if only_default_store => None,
            None => catalog.check_restorable().err().map(|it| it.to_string()),
        };
        let (cluster_id, fence) = (cluster.cluster_id.clone(), cluster.fence.clone());
        Some(Self { cluster_id, fence, decision: cluster.switch, obstacle, only_default_store })
    }
}

impl Backups {
    /// Takes one step of a switch. Idempotent.
    ///
    /// # Errors
    /// The step does not fit this cluster or its state, or a shard is unavailable.
    #[boxed]
    pub async fn switch(&self, step: SwitchStep, switch: Switch) -> Result<(), Error> {
        let Switch { number, primary, standby } = switch;
        let is_id = |id: &str| {
            (1..=CLUSTER_ID_BYTES_MAX).contains(&id.len())
                && id.bytes().all(|it| it.is_ascii_graphic())
        };
        if !(1..=u32::MAX.into()).contains(&number)
            || !is_id(&primary)
            || !is_id(&standby)
            || primary == standby
        {
            let expected = "a number from 1 to 4294967295, and the ids of two clusters";
            return Err(Error::invalid("the switch", "malformed", expected));
        }
        let followed = self.describe_standby().await?.and_then(|it| it.standby);
        let own = self.node.catalog.read(|it| it.cluster().map(|it| it.cluster_id.clone()));
        let own = own.ok_or_else(Error::not_ready)?;
        let is_standby = own == standby && followed.is_some_and(|it| it.primary == primary);
        let (begun, done) = match step {
            SwitchStep::Fence if own == primary => (Phase::Fencing, Phase::Fenced),
            SwitchStep::Lift if own == primary => (Phase::Lifting, Phase::Lifted),
            SwitchStep::Finish if own == primary => {
                let fence = Fence { number, phase: Phase::Finished, standby };
                return self.propose_switch(ShardId::CATALOG, SwitchCommand::Fence(fence)).await;
            }
            SwitchStep::Accept | SwitchStep::Refuse if is_standby => {
                let decision = Decision { number, is_accepted: step == SwitchStep::Accept };
                return self
                    .propose_switch(ShardId::CATALOG, SwitchCommand::Decide(decision))
                    .await;
            }
            SwitchStep::Fence
            | SwitchStep::Lift
            | SwitchStep::Accept
            | SwitchStep::Refuse
            | SwitchStep::Finish => {
                let detail = format!(
                    "this step of the switch from cluster {primary} to {standby} is not for \
                     cluster {own}: check the addresses"
                );
                return Err(Rejection::SwitchConflict(detail).into());
            }
        };
        let propose = |shard, phase| {
            let fence = Fence { number, phase, standby: standby.clone() };
            let command = match phase == Phase::Fencing {
                true => SwitchCommand::Begin(fence, self.node.wall_ms()),
                false => SwitchCommand::Fence(fence),
            };
            self.propose_switch(shard, command)
        };
        propose(ShardId::CATALOG, begun).await?;
        // No shard is added from here on, unless the fence is lifted: then none needs a command.
        self.node.catalog_barrier(self.node.default_deadline()).await?;
        let count = self.node.catalog.read(|catalog| {
            catalog.fence().filter(|fence| fence.number == number)?;
            Some(catalog.cluster()?.shard_count)
        });
        try_join_all((1..=count.unwrap_or(0)).map(|shard| propose(ShardId(shard), done))).await?;
        propose(ShardId::CATALOG, done).await
    }

    async fn propose_switch(&self, shard: ShardId, command: SwitchCommand) -> Result<(), Error> {
        let options = ProposeOptions::applied_by(self.node.default_deadline());
        let (command, options) =
            (Command::Switch(command).encode(), options.with_retries(Retries::Safe));
        self.node.call(shard, command, Vec::new(), options).await.map(drop)
    }
}
