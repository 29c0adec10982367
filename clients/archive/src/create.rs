//! Creates a backup of a running cluster.

use std::pin::pin;
use std::time::Duration;

use kontiki_client::{Admin, v1};

use crate::base::{self, Base};
use crate::contents::Contents;
use crate::copy::{self, Plan};
use crate::cut::Cut;
use crate::draft::Draft;
use crate::manifest::Manifest;
use crate::{Error, Target, listing};

/// A completed backup.
#[derive(Debug, Clone)]
pub struct CreatedBackup {
    /// Name of the backup in the target.
    pub name: String,
    /// Manifest listing the backup's files.
    pub manifest: Manifest,
}

/// Creates a full, point-in-time backup of a cluster. It is incomplete until this returns. If it
/// fails, or `interrupt` completes before all rows are copied, its files are deleted.
///
/// # Errors
/// Fails if the cluster cannot be read, the target cannot be written, or it is interrupted. A
/// cluster with an encrypted member needs a target with a key.
pub async fn create(
    admin: &Admin,
    target: &Target,
    interrupt: impl Future<Output = ()>,
) -> Result<CreatedBackup, Error> {
    create_incremental(admin, target, Duration::ZERO, interrupt).await
}

/// Like [`create`], but copies only what has changed since the cluster's newest backup in `target`.
/// Makes a full backup if that one cannot be a base, or its set is at least `full_every` old.
///
/// # Errors
/// As [`create`], or a file of the base is deleted meanwhile.
pub async fn create_incremental(
    admin: &Admin,
    target: &Target,
    full_every: Duration,
    interrupt: impl Future<Output = ()>,
) -> Result<CreatedBackup, Error> {
    create_as(admin, target, full_every, Purpose::Restore, interrupt).await
}

/// The use of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Restore,
    /// Even a full backup keeps the key ranges of the previous one, so that the standby finds the
    /// unchanged ones. With `secrets`, it has the users' password hashes and access keys.
    Standby {
        secrets: bool,
    },
}

pub(crate) async fn create_as(
    admin: &Admin,
    target: &Target,
    full_every: Duration,
    purpose: Purpose,
    interrupt: impl Future<Output = ()>,
) -> Result<CreatedBackup, Error> {
    let mut interrupt = pin!(interrupt);
    unless(&mut interrupt, check_encryption(admin, target)).await?;
    // Every backup that is listed before the cut is older, whatever its time.
    let list = async {
        let contents = if full_every.is_zero() {
            Contents::read_if_allowed(target).await?
        } else {
            Contents::read(target).await?
        };
        Ok((listing::latest_ms(target, &contents).await?, contents))
    };
    let (latest_ms, contents) = unless(&mut interrupt, list).await?;
    let mut cut = unless(&mut interrupt, Cut::begin(admin)).await?;
    let response = cut.header.clone();
    let begin = async {
        let base = base::select(target, &contents, &response, full_every).await?;
        let set = base.as_ref().map(Manifest::own_set);
        Ok((Draft::begin_after(target, &response, set, latest_ms).await?, base))
    };
    let (mut draft, base) = match unless(&mut interrupt, begin).await {
        Ok(begun) => begun,
        Err(error) => {
            cut.end().await;
            return Err(error);
        }
    };
    let copy = async {
        let is_full = base.is_none();
        let base = match base {
            None if purpose != Purpose::Restore => {
                base::newest(target, &contents, &response.cluster_id).await?
            }
            base => base,
        };
        let plan = Plan { base: Base::open(target, base).await?, is_full, purpose };
        Box::pin(copy::copy(&mut cut, &mut draft, &plan)).await
    };
    let copied = unless(interrupt, copy).await;
    cut.end().await;
    draft.fenced_ms = cut.header.fenced_ms;
    draft.finish(copied).await
}

/// Returns, for each member of a cluster, whether the node or its volume encrypts the data.
pub fn encrypted_members(cluster: &v1::DescribeClusterResponse) -> impl Iterator<Item = bool> {
    let members = cluster.nodes.iter().filter(|it| it.state != i32::from(v1::NodeState::Removed));
    members.map(|it| it.volume_encrypted || !it.encryption_key_id.is_empty())
}

/// The nodes cannot make this check, because only the client knows whether it encrypts. One
/// encrypted member is enough: the cluster is then being converted.
async fn check_encryption(admin: &Admin, target: &Target) -> Result<(), Error> {
    if target.key().is_some() || target.allows_unencrypted {
        return Ok(());
    }
    let cluster = admin.describe_cluster(v1::DescribeClusterRequest {}).await?;
    if encrypted_members(&cluster).any(|is_encrypted| is_encrypted) {
        let text = "the cluster's data is encrypted, but the backup would not be: pass --key-file \
                    (see `kontiki key generate`), or --allow-unencrypted";
        return Err(Error::Key(text.to_owned()));
    }
    Ok(())
}

/// Runs `work`, unless `interrupt` completes first.
async fn unless<T>(
    interrupt: impl Future<Output = ()>,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    tokio::select! {
        result = Box::pin(work) => result,
        () = interrupt => Err(Error::Interrupted),
    }
}

/// Tells the cluster that a backup is complete, for its metrics.
pub async fn record(admin: &Admin, manifest: &Manifest) -> Result<(), Error> {
    let request = v1::RecordBackupRequest { time_ms: manifest.time_ms };
    admin.record_backup(request).await?;
    Ok(())
}
