//! `kontiki backup restore`: restores a backup into a new cluster.

use clap::Args;
use kontiki_broker::FeatureLevel;
use kontiki_client::{Admin, v1};

use super::{BackupSelector, print_summary, progress, resolve_backup_name};
use crate::commands::{CommandError, Globals, output};

/// Arguments of `kontiki backup restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    selector: BackupSelector,
    /// Let retention and expiry delete restored data at once, without a grace period
    #[arg(long)]
    allow_expiry: bool,
}

pub(super) async fn run(args: RestoreArgs, globals: &Globals) -> Result<(), CommandError> {
    let RestoreArgs { selector, allow_expiry } = args;
    let target = selector.open()?;
    let admin = globals.client()?.admin();
    let newest = kontiki_archive::newest_to_restore(&target, selector.cluster_id.as_deref());
    let name = resolve_backup_name(&target, selector.backup, newest).await?;
    warn_of_reused_ids(&admin).await;
    let restore = Box::pin(kontiki_archive::restore(&admin, &target, &name));
    let restore = Box::pin(kontiki_archive::while_restoring(&admin, &target, &name, restore));
    let (name, manifest) = progress::show("restoring", target.progress(), restore).await?;
    print_summary(globals.is_json(), "Restored", &name, &manifest, "; the cluster is ready")?;
    kontiki_archive::users::in_doubt(&admin).await.iter().for_each(|line| output::notice(line));
    for line in kontiki_archive::grace::conclude(&admin, None, allow_expiry).await? {
        output::notice(&line);
    }
    Ok(())
}

/// Warns if the cluster's feature level is so low that ids will be reused after a restore. Does
/// nothing if the cluster cannot be described, for example for lack of permission.
async fn warn_of_reused_ids(admin: &Admin) {
    let needed = FeatureLevel::RESTORE_ERAS.0;
    if let Ok(cluster) = admin.describe_cluster(v1::DescribeClusterRequest {}).await
        && cluster.feature_level < needed
    {
        output::notice(&format!(
            "warning: this cluster is below feature level {needed}, so SQS message ids change and \
             other ids are reused: stop all clients of the old cluster"
        ));
    }
}
