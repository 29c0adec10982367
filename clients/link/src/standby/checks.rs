//! The checks that the dry run, the status and the promotions of a standby link share.

use std::time::Duration;

use kontiki_archive::standby::{self, State};
use kontiki_archive::{encrypted_members, floor};
use kontiki_client::{Admin, v1};
use tokio::time::timeout;

use super::{Standby, check_primary, has_taken_over};
use crate::Outcome::{self, Blocked, Included, Skipped, Waiting, Warning};
use crate::{Error, Finding};

/// The time within which a cluster or the store must answer the checks.
const TIMEOUT: Duration = Duration::from_secs(8);
const NOT_ENCRYPTED: &str = "the primary's disks are encrypted, but the standby's are not \
                             encrypted: set storage.key_file on its nodes \
                             (docs/operate/encryption.md), or allow_unencrypted = true in the link";

/// The state of one of the two clusters.
struct Side {
    role: &'static str,
    cluster: v1::DescribeClusterResponse,
    state: State,
    /// Empty if the link may not list them.
    users: Vec<String>,
}

impl Side {
    async fn read(role: &'static str, admin: &Admin) -> Result<Self, Error> {
        let cluster = admin.describe_cluster(Default::default()).await?;
        floor::check(cluster.feature_level)?;
        let state = standby::describe(admin).await?;
        let request = v1::ListUsersRequest { after: String::new(), limit: 10_000 };
        let users = admin.list_users(request).await.unwrap_or_default().users;
        Ok(Self { role, cluster, state, users: users.into_iter().map(|it| it.name).collect() })
    }

    fn lacks(&self, permission: &str) -> Option<String> {
        let missing = &self.state.switch_status.as_ref()?.missing_permissions;
        let text = || format!("allow the link's user `{permission}` in the {}", self.role);
        missing.iter().any(|it| it == permission).then(text)
    }

    /// Returns the reasons why this cluster cannot take part in a planned switch now.
    fn switch_obstacles(&self) -> impl Iterator<Item = String> {
        let role = self.role;
        let problems = self.cluster.health.iter().flat_map(|it| &it.problems);
        let lasting = problems.filter(move |it| match it.kind.as_str() {
            "shard_halted" | "no_quorum" | "batch_lost" => true,
            kind => kind == if role == "primary" { "starting" } else { "low_disk" },
        });
        lasting.map(move |it| format!("in the {role}, {}", it.text))
    }
}

async fn in_time<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let slow = |_| Err(Error::Unavailable(format!("no response within {} s", TIMEOUT.as_secs())));
    timeout(TIMEOUT, Box::pin(work)).await.unwrap_or_else(slow)
}

impl Standby {
    /// Returns the findings of the dry run and the status.
    pub(crate) async fn checks(&self) -> Result<Vec<Finding>, Error> {
        let state = standby::describe(&self.standby).await;
        if state.as_ref().is_ok_and(|it| it.promoted) {
            return Ok(vec![Finding::new("standby", Included, "it is promoted")]);
        }
        let mut findings = self.check_clusters(Warning).await;
        findings.extend(state.ok().and_then(|state| check_backup(&state, Waiting)));
        Ok(findings)
    }

    /// Checks both clusters and the store. An obstacle to only a planned switch has the outcome
    /// `unswitchable`.
    pub(super) async fn check_clusters(&self, unswitchable: Outcome) -> Vec<Finding> {
        let admin = self.primary.admin();
        let (primary, standby, listed) = tokio::join!(
            in_time(Side::read("primary", &admin)),
            in_time(Side::read("standby", &self.standby)),
            in_time(async { Ok(kontiki_archive::list(&self.target(false)?).await?) }),
        );
        let mut findings = Vec::new();
        let switch = |text: String| Finding::new("planned switch", unswitchable, text);
        match &primary {
            Err(error) => findings.push(Finding::failed("primary", error)),
            Ok(primary) => {
                let subject = format!("cluster {}", primary.cluster.cluster_id);
                let detail = format!("every {}", humantime::format_duration(self.interval));
                findings.push(Finding::new(subject, Included, detail));
                let secrets = primary.lacks("alter access").filter(|_| self.credentials);
                findings
                    .extend(primary.lacks("read cluster").into_iter().chain(secrets).map(denied));
                findings.extend(
                    primary.switch_obstacles().chain(primary.lacks("alter cluster")).map(switch),
                );
            }
        }
        match &standby {
            Err(error) => findings.push(Finding::failed("standby", error)),
            Ok(standby) => {
                let has_users = primary.as_ref().is_ok_and(|it| !it.users.is_empty());
                let users = standby.lacks("alter access").filter(|_| has_users);
                findings
                    .extend(standby.lacks("alter cluster").into_iter().chain(users).map(denied));
                findings.extend(check_unused(&standby.state));
                findings.extend(standby.switch_obstacles().map(switch));
                // Without the store, a partly applied backup cannot be promoted.
                let is_partial =
                    standby.state.backup.is_some() && !standby::is_complete(&standby.state);
                let outcome = if is_partial { Waiting } else { Warning };
                // The first backup creates a directory.
                let must_exist = standby.state.backup.is_some() || self.store.starts_with("s3://");
                findings.extend(
                    listed
                        .err()
                        .filter(|_| must_exist)
                        .map(|it| Finding::new("store", outcome, it)),
                );
            }
        }
        if let (Ok(primary), Ok(standby)) = (&primary, &standby) {
            findings.extend(compare(primary, standby, unswitchable));
            if !self.allows_unencrypted && loses_encryption(&primary.cluster, &standby.cluster) {
                // A planned switch may be the way out of a failing primary.
                let refuses = self.needs_encryption(&standby.state) && unswitchable != Blocked;
                let outcome = if refuses { Blocked } else { Warning };
                findings.push(Finding::new("encryption", outcome, NOT_ENCRYPTED));
            }
        }
        findings.extend(self.key_problem.iter().map(|it| Finding::new("key_file", Blocked, it)));
        findings.extend(self.left_behind());
        findings
    }

    /// Whether the link refuses an unencrypted standby of an encrypted primary. One that has data
    /// already keeps following, because a failover would otherwise lose more and more writes.
    pub(super) fn needs_encryption(&self, state: &State) -> bool {
        state.backup.is_none() && !self.allows_unencrypted
    }

    pub(super) async fn check_encryption(&self) -> Result<(), Error> {
        let primary = self.primary.admin().describe_cluster(Default::default()).await?;
        let standby = self.standby.describe_cluster(Default::default()).await?;
        if loses_encryption(&primary, &standby) {
            return Err(Error::Conflict(NOT_ENCRYPTED.to_owned()));
        }
        Ok(())
    }

    /// Returns the findings that need no primary. A check that cannot run must not stop a failover.
    pub(super) async fn check_failover(&self, state: &State) -> Vec<Finding> {
        let mut findings = self.left_behind();
        findings.extend(check_backup(state, Blocked));
        if let Ok(standby) = in_time(Side::read("standby", &self.standby)).await {
            findings.extend(standby.lacks("alter cluster").map(denied));
            findings.extend(kept_users(&standby.users));
        }
        findings
    }

    fn left_behind(&self) -> Vec<Finding> {
        let credentials = if self.credentials { Included } else { Skipped };
        vec![
            Finding::new("passwords and access keys", credentials, "the setting credentials"),
            Finding::new("node settings and broker configs", Skipped, "the standby keeps its own"),
            Finding::new("open transactions", Skipped, "they are aborted: restart their producers"),
        ]
    }
}

fn loses_encryption(
    primary: &v1::DescribeClusterResponse,
    standby: &v1::DescribeClusterResponse,
) -> bool {
    encrypted_members(primary).any(|it| it) && !encrypted_members(standby).all(|it| it)
}

fn check_unused(state: &State) -> Option<Finding> {
    let status = state.switch_status.as_ref()?;
    if !status.obstacle.is_empty() {
        return Some(Finding::new("standby", Blocked, &*status.obstacle));
    }
    let text = "it has the event store _events: if that has events, use a new cluster";
    status.only_default_store.then(|| Finding::new("standby", Warning, text))
}

/// A failover needs a backup. A planned switch makes its own.
fn check_backup(state: &State, outcome: Outcome) -> Option<Finding> {
    let text = "the cluster is no standby yet: run the link until it has applied a backup";
    state.backup.is_none().then(|| Finding::new("failover", outcome, text))
}

/// Returns the findings that need both clusters.
fn compare(primary: &Side, standby: &Side, unswitchable: Outcome) -> Vec<Finding> {
    let (old, new, mut findings) = (&primary.cluster, &standby.cluster, Vec::new());
    let mut add =
        |subject, outcome, text: &str| findings.push(Finding::new(subject, outcome, text));
    if old.cluster_id == new.cluster_id {
        add("standby", Blocked, "a cluster cannot be its own standby: check the addresses");
    } else if primary.state.backup.is_some() && !primary.state.promoted {
        add("primary", Blocked, "it is itself a standby: check the addresses");
    } else if let Err(error) = check_primary(&standby.state, &old.cluster_id) {
        add("primary", Blocked, &error.to_string());
    }
    if old.shards.len() < new.shards.len() {
        let count = old.shards.len().saturating_sub(1);
        let text = format!("the standby has too many: bootstrap one with cluster.shards = {count}");
        add("shards", Blocked, &text);
    }
    if new.feature_level < old.feature_level {
        let text = format!("upgrade the standby, and raise it to {}", old.feature_level);
        add("feature level", Blocked, &text);
    }
    match primary.state.switch_status.as_ref().map_or("", |it| &it.fenced_for) {
        "" => {}
        other if other != new.cluster_id => {
            let text = format!("the primary is fenced for another standby, cluster {other}");
            add("planned switch", unswitchable, &text);
        }
        // The command that makes these checks is about to finish it.
        _ if unswitchable == Blocked => {}
        _ => {
            let undo = if has_taken_over(&standby.state) { "" } else { ", or pass --undo" };
            let text = format!(
                "it is unfinished, and no cluster accepts writes: repeat `kontiki link promote \
                 --planned`{undo}"
            );
            add("planned switch", Blocked, &text);
        }
    }
    let mut users = standby.users.clone();
    users.retain(|user| primary.users.contains(user));
    findings.extend(kept_users(&users));
    findings
}

fn kept_users(users: &[String]) -> Option<Finding> {
    let text = format!("the standby keeps its own {}", users.join(", "));
    (!users.is_empty()).then(|| Finding::new("users", Skipped, text))
}

fn denied(text: String) -> Finding {
    Finding::new("permissions", Blocked, text)
}
