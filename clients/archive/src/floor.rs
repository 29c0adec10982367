//! Refuses a cluster below the oldest supported feature level. Its nodes ignore request fields that
//! a backup relies on, and it may delete restored or promoted data without a grace period.

use kontiki_client::{Admin, Error, codes, v1};

/// The feature level of the previous release.
pub const LEVEL: u32 = 11;

/// Checks the feature level of a running cluster. That of a backup can be lower.
///
/// # Errors
/// The level is below [`LEVEL`].
pub fn check(level: u32) -> Result<(), Error> {
    // A cluster reports 0 until it has bootstrapped.
    if level == 0 || level >= LEVEL {
        return Ok(());
    }
    let message = format!(
        "the cluster is at feature level {level}, and this program needs {LEVEL}: finish the \
         cluster's upgrade (docs/operate/upgrade.md), or use the program of its own release"
    );
    let kind = v1::ErrorKind::Invalid.into();
    Err(v1::Error { kind, code: codes::UNSUPPORTED, message, ..Default::default() }.into())
}

/// Like [`check`], with the level that the cluster reports. Accepts a cluster that the user may
/// not describe.
///
/// # Errors
/// The level is below [`LEVEL`], or the cluster is unavailable.
pub async fn require(admin: &Admin) -> Result<(), Error> {
    match Box::pin(admin.describe_cluster(v1::DescribeClusterRequest {})).await {
        Ok(cluster) => check(cluster.feature_level),
        Err(error) if error.kind == v1::ErrorKind::Denied => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_level_is_refused_for_good_and_with_the_step() {
        assert_eq!(check(LEVEL).and(check(LEVEL + 1)), Ok(()));
        let error = check(LEVEL - 1).unwrap_err();
        assert!(!crate::cut::is_temporary(&error) && error.message.contains("upgrade"), "{error}");
    }
}
