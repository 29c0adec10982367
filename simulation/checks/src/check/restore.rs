//! Runs in which a backup is restored into a new cluster.
//!
//! * `clusters`: the evidence of the old and of the restored cluster, for all other checks
//! * `transactions`: the guarantees about transactions that apply only after a restore

mod clusters;
mod transactions;

pub(super) use self::clusters::{old_cluster, restored_cluster};
pub(super) use self::transactions::{RESTORE_FENCES_PRODUCERS, RESTORE_KEEPS_PREPARED};
