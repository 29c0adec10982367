//! The metadata of a stream: a JSON object in KurrentDB's format, whose `$` members set the limits.

use bytes::Bytes;
use kontiki_base::Error;
use serde_json::{Map, Value};

use crate::request::{LimitChanges, StreamRow, StreamStatus};

/// The value of `$tb` (truncate before) that soft-deletes the events stored so far.
pub const SOFT_DELETED: u64 = i64::MAX.cast_unsigned();

const COUNT_MAX: &str = "$maxCount";
const AGE_SECONDS_MAX: &str = "$maxAge";
const TRUNCATE_BEFORE: &str = "$tb";
/// Replaces the marker of a soft delete, so that readers can still tell it from a truncation.
const DELETED_BEFORE: &str = "kontiki.deleted-before";
/// The access rules: an object that lists users and roles for each operation.
pub(crate) const RULES: &str = "$acl";
/// The entry of a rule that stands for all users.
const ALL_USERS: &str = "$all";
pub(crate) const WRITE_RULE: &str = "$w";
pub(crate) const DELETE_RULE: &str = "$d";
pub(crate) const METADATA_RULE: &str = "$mw";

#[derive(Debug, Default)]
pub(crate) struct Metadata(Map<String, Value>);

impl Metadata {
    pub(crate) fn parse(data: &[u8]) -> Result<Self, Error> {
        let malformed = |_| Error::invalid("the stream metadata", "malformed", "a JSON object");
        let members: Map<String, Value> = serde_json::from_slice(data).map_err(malformed)?;
        for name in [COUNT_MAX, AGE_SECONDS_MAX, TRUNCATE_BEFORE] {
            let is_valid = |value: &Value| value.is_null() || value.is_u64();
            if !members.get(name).is_none_or(is_valid) {
                let field = format!("{name} in the stream metadata");
                return Err(Error::invalid(&field, "malformed", "an integer of at least 0"));
            }
        }
        Ok(Self(members))
    }

    pub(crate) fn encode(self) -> Bytes {
        Value::Object(self.0).to_string().into()
    }

    /// Applies `changes`. `row` is the stream's current state.
    pub(crate) fn change(&mut self, changes: LimitChanges, row: &StreamRow) {
        // Keeping the marker of an earlier soft delete would delete the events appended since.
        let is_marked = self.get(TRUNCATE_BEFORE) == SOFT_DELETED;
        let truncate_before = changes.truncate_before.or(is_marked.then_some(row.truncate_before));
        let is_replaced = is_marked && truncate_before != Some(SOFT_DELETED);
        let deleted_before = is_replaced.then_some(row.truncate_before);
        let age = changes.age_ms_max.map(|age_ms| age_ms.div_ceil(1_000));
        let members = [
            (COUNT_MAX, changes.count_max),
            (AGE_SECONDS_MAX, age),
            (TRUNCATE_BEFORE, truncate_before),
            (DELETED_BEFORE, deleted_before),
        ];
        for (name, value) in members {
            match value {
                None => None,
                Some(0) => self.0.remove(name),
                Some(value) => self.0.insert(name.to_owned(), value.into()),
            };
        }
    }

    /// Replaces the limits of a stream.
    pub(crate) fn apply_to(&self, row: &mut StreamRow) {
        row.count_max = self.get(COUNT_MAX);
        row.age_ms_max = self.get(AGE_SECONDS_MAX).saturating_mul(1_000);
        let wanted = self.get(TRUNCATE_BEFORE);
        if wanted < SOFT_DELETED {
            // Truncated events may be removed already, so they never reappear.
            row.truncate_before = wanted.max(row.truncate_before.min(row.count));
            return;
        }
        row.truncate_before = row.count;
        if row.status == StreamStatus::Exists {
            row.status = StreamStatus::Deleted;
        }
    }

    /// Whether a rule excludes any user from appends, deletions or changes of the metadata.
    pub(crate) fn has_rules(&self) -> bool {
        [WRITE_RULE, DELETE_RULE, METADATA_RULE].into_iter().any(|rule| !self.permits(rule, &[]))
    }

    /// Whether `rule` is absent, or lists all users or one of `names`.
    pub(crate) fn permits(&self, rule: &str, names: &[String]) -> bool {
        lists(self.0.get(RULES).and_then(|rules| rules.get(rule)), names)
    }

    fn get(&self, name: &str) -> u64 {
        self.0.get(name).and_then(Value::as_u64).unwrap_or(0)
    }
}

/// A rule is one name or an array of names. Any other value lists nobody.
fn lists(rule: Option<&Value>, names: &[String]) -> bool {
    let Some(rule) = rule.filter(|rule| !rule.is_null()) else { return true };
    let entries = rule.as_array().map_or(std::slice::from_ref(rule), Vec::as_slice);
    let mut entries = entries.iter().filter_map(Value::as_str);
    entries.any(|entry| entry == ALL_USERS || names.iter().any(|name| name == entry))
}

/// Whether the value of `$acl` excludes any user from reading events or metadata. A value that is
/// not an object names rules that are stored elsewhere, and so may.
pub fn restricts_reads(rules: &Value) -> bool {
    let is_open = |rule| lists(rules.get(rule), &[]);
    !(rules.is_null() || rules.is_object() && ["$r", "$mr"].into_iter().all(is_open))
}

/// Returns the limits that the data of a metadata event sets; none if it is invalid.
pub fn limits_in(data: &[u8]) -> LimitChanges {
    let metadata = Metadata::parse(data).unwrap_or_default();
    let get = |name| Some(metadata.get(name)).filter(|value| *value > 0);
    LimitChanges {
        count_max: get(COUNT_MAX),
        age_ms_max: get(AGE_SECONDS_MAX).map(|seconds| seconds.saturating_mul(1_000)),
        truncate_before: get(TRUNCATE_BEFORE),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied(json: &str, mut row: StreamRow) -> StreamRow {
        Metadata::parse(json.as_bytes()).unwrap().apply_to(&mut row);
        row
    }

    #[test]
    fn a_truncation_can_be_lowered_only_where_it_hides_no_event() {
        let row = StreamRow { status: StreamStatus::Exists, count: 5, ..StreamRow::default() };
        let truncated = applied(r#"{"$tb": 3, "$maxAge": 2}"#, row);
        assert_eq!((truncated.truncate_before, truncated.age_ms_max), (3, 2_000));
        assert_eq!(applied("{}", truncated), StreamRow { truncate_before: 3, ..row });
        assert_eq!(applied("{}", applied(r#"{"$tb": 9}"#, row)).truncate_before, 5);
    }

    #[test]
    fn a_change_keeps_other_members_and_does_not_repeat_a_soft_delete() {
        let json = format!(r#"{{"$tb": {SOFT_DELETED}, "$maxAge": 5, "owner": "a"}}"#);
        let mut metadata = Metadata::parse(json.as_bytes()).unwrap();
        let changes =
            LimitChanges { count_max: Some(2), age_ms_max: Some(0), truncate_before: None };
        metadata.change(changes, &StreamRow { truncate_before: 4, ..StreamRow::default() });
        let changed: Value = serde_json::from_slice(&metadata.encode()).unwrap();
        let expected =
            serde_json::json!({"$tb": 4, DELETED_BEFORE: 4, "$maxCount": 2, "owner": "a"});
        assert_eq!(changed, expected);
    }

    #[test]
    fn a_rule_permits_only_the_names_that_it_lists() {
        let permits = |rule: &str| {
            let json = format!(r#"{{"$acl": {{"$w": {rule}}}}}"#);
            let metadata = Metadata::parse(json.as_bytes()).unwrap();
            (metadata.permits(WRITE_RULE, &["ann".to_owned()]), metadata.has_rules())
        };
        for open in ["null", r#""$all""#, r#"["bob", "$all"]"#] {
            assert_eq!(permits(open), (true, false), "{open}");
        }
        for listed in [r#""ann""#, r#"["bob", "ann"]"#] {
            assert_eq!(permits(listed), (true, true), "{listed}");
        }
        for closed in ["[]", r#""$admins""#, r#""Ann""#, "5", r#"{"ann": true}"#] {
            assert_eq!(permits(closed), (false, true), "{closed}");
        }
    }

    #[test]
    fn malformed_metadata_is_refused() {
        for json in ["", "[]", r#"{"$tb": -1}"#, r#"{"$maxCount": "1"}"#] {
            assert!(Metadata::parse(json.as_bytes()).is_err(), "{json}");
        }
    }
}
