//! The table of all APIs.

use crate::api::ApiEntry;
use crate::{admin, data, groups, login, share, transactions};

/// The lists of supported Kafka APIs, one from each module.
const TABLES: [&[ApiEntry]; 6] =
    [login::APIS, data::APIS, groups::APIS, share::APIS, transactions::APIS, admin::APIS];

/// Returns all supported Kafka APIs, sorted by API key.
pub(crate) fn all() -> Vec<&'static ApiEntry> {
    let mut all: Vec<&ApiEntry> = TABLES.into_iter().flatten().collect();
    all.sort_unstable_by_key(|row| row.key as i16);
    all
}

/// Looks up a table entry by API key.
pub(crate) fn find(key: i16) -> Option<&'static ApiEntry> {
    TABLES.into_iter().flatten().find(|row| row.key as i16 == key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn api_keys_are_unique_and_version_ranges_are_valid() {
        let keys: Vec<i16> = all().iter().map(|row| row.key as i16).collect();
        assert!(keys.is_sorted_by(|one, next| one < next), "{keys:?}");
        assert!(all().iter().all(|row| row.versions.0 <= row.versions.1));
    }
}
