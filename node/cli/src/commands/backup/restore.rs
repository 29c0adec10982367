//! `kontiki backup restore`: restores a backup into a new cluster.

use clap::Args;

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
