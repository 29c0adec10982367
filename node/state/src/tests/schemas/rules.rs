//! Conditions, deletions, modes, labels, converters and limits.

use super::{
    CHANGED, FULL, Fixture, IN_USE, INVALID, NOT_PERMITTED, NOT_SOFT_DELETED, SOFT_DELETED,
    UNKNOWN_CONVERTER, UNKNOWN_SUBJECT, UNKNOWN_VERSION, referring, schema,
};
use crate::catalog::FeatureLevel;
use crate::catalog::schemas::{
    BYTES_MAX, CONVERTERS_MAX, Change, Compatibility, Config, Converter, Mode, NewVersion,
    Selector, TEXT_BYTES_MAX,
};

fn level(compatibility: Compatibility) -> Change {
    let config = Config { compatibility: Some(compatibility), ..Config::default() };
    Change::Configure { config, force: false, last_id: None }
}

fn converter(from: &str, to: &str, patch: &str) -> Change {
    Change::SetConverter(Converter { from: from.into(), to: to.into(), patch: patch.into() })
}

fn labelled(number: u32, label: &str) -> NewVersion {
    NewVersion { label: label.to_owned(), ..schema(number) }
}

#[test]
fn settings_for_data_contracts_need_their_level_and_count_toward_the_size() {
    let contract = |bytes: usize| {
        let config = Config { contract: Some("x".repeat(bytes)), ..Config::default() };
        Change::Configure { config, force: false, last_id: None }
    };
    assert!(Fixture::new().apply("a", contract(1)).is_err());
    let mut catalog = Fixture::at(FeatureLevel::DATA_CONTRACTS);
    assert_eq!(catalog.apply("a", contract((64 << 10) + 1)), Err(INVALID));
    catalog.apply("a", contract(1000)).unwrap();
    let bytes = catalog.registry().bytes();
    catalog.apply("a", contract(400)).unwrap();
    catalog.0.reload();
    assert_eq!(catalog.registry().bytes(), bytes - 600);
    let reset = Change::Configure { config: Config::default(), force: false, last_id: None };
    catalog.apply("a", reset).unwrap();
    assert_eq!(catalog.registry().bytes(), 0);
}

#[test]
fn a_command_is_refused_if_anything_that_it_depends_on_has_changed() {
    for (changed, expected) in
        [("a", Err(CHANGED)), ("", Err(CHANGED)), ("base", Err(CHANGED)), ("other", Ok(()))]
    {
        let mut catalog = Fixture::new();
        catalog.register("base", schema(10)).unwrap();
        let seen = catalog.version();
        catalog.apply(changed, level(Compatibility::Full)).unwrap();
        let outcome = catalog.apply_seen(seen, "a", Change::Register(referring(20, "base", 1)));
        assert_eq!(outcome.map(drop), expected, "{changed:?}");
    }
}

#[test]
fn a_duplicate_is_refused_even_after_its_subject_is_gone() {
    let mut catalog = Fixture::new();
    let before = catalog.version();
    catalog.register("a", schema(10)).unwrap();
    catalog.register("a", schema(20)).unwrap();
    let seen = catalog.version();
    let latest = || Change::Delete { is_permanent: false, selector: Some(Selector::Latest) };
    catalog.apply_seen(seen, "a", latest()).unwrap();
    assert_eq!(catalog.apply_seen(seen, "a", latest()), Err(CHANGED));
    assert_eq!(catalog.versions("a"), "1:1: -2:2:");
    catalog.purge("a");
    catalog.0.reload();
    assert_eq!(catalog.apply_seen(before, "a", Change::Register(schema(10))), Err(CHANGED));
}

#[test]
fn a_version_is_soft_deleted_before_it_is_removed() {
    let mut catalog = Fixture::new();
    assert_eq!(catalog.delete("a", Some(1), false), Err(UNKNOWN_SUBJECT));
    catalog.apply("a", level(Compatibility::Full)).unwrap();
    catalog.register("a", schema(10)).unwrap();
    catalog.register("a", schema(20)).unwrap();
    assert_eq!(catalog.delete("a", Some(3), false), Err(UNKNOWN_VERSION));
    assert_eq!(catalog.delete("a", Some(1), true), Err(NOT_SOFT_DELETED));
    assert_eq!(catalog.delete("a", Some(1), false), Ok(()));
    assert_eq!(catalog.delete("a", Some(1), false), Err(SOFT_DELETED));
    assert_eq!(catalog.delete("a", None, true), Err(NOT_SOFT_DELETED));
    assert_eq!(catalog.registry().configs("a").compatibility, Compatibility::Full);
    assert_eq!(catalog.delete("a", None, false), Ok(()));
    assert_eq!(catalog.delete("a", None, false), Err(SOFT_DELETED));
    assert_eq!(catalog.registry().configs("a").own, Config::default());
    assert_eq!(catalog.delete("a", Some(2), true), Ok(()));
    assert_eq!(catalog.versions("a"), "-1:1:");
    assert_eq!(catalog.delete("a", None, true), Ok(()));
    assert_eq!(catalog.versions("a"), "");
    assert_eq!((catalog.registry().bytes(), catalog.registry().subjects_count()), (0, 0));
}

#[test]
fn a_version_outlives_the_schemas_that_refer_to_it() {
    let mut catalog = Fixture::new();
    assert_eq!(catalog.register("user", referring(20, "base", 1)), Err(INVALID));
    catalog.register("base", schema(10)).unwrap();
    catalog.register("user", referring(20, "base", 1)).unwrap();
    assert_eq!(catalog.delete("base", None, false), Err(IN_USE));
    catalog.delete("user", None, false).unwrap();
    assert_eq!(catalog.delete("base", None, false), Ok(()));
    assert_eq!(catalog.delete("base", None, true), Err(IN_USE));
    assert_eq!(catalog.register("user", referring(20, "base", 1)), Err(INVALID));
    catalog.register("base", schema(10)).unwrap();
    assert_eq!(catalog.versions("base"), "-1:1: 2:1:", "the referenced version is not replaced");
    catalog.delete("user", None, true).unwrap();
    assert_eq!(catalog.delete("base", Some(1), true), Ok(()));
    assert_eq!(catalog.versions("base"), "2:1:");
}

#[test]
fn a_read_only_subject_accepts_only_its_own_schemas_and_another_mode() {
    let mut catalog = Fixture::new();
    catalog.register("a", schema(10)).unwrap();
    catalog.set_mode("", Mode::ReadOnly, false).unwrap();
    assert_eq!(catalog.register("a", schema(10)), Ok((1, 1)));
    for change in [
        Change::Register(schema(20)),
        Change::Register(labelled(10, "1.0")),
        Change::Delete { is_permanent: false, selector: None },
        level(Compatibility::None),
        converter("1", "2", "[]"),
    ] {
        assert_eq!(catalog.apply("a", change.clone()), Err(NOT_PERMITTED), "{change:?}");
    }
    catalog.set_mode("a", Mode::ReadWrite, false).unwrap();
    assert_eq!(catalog.register("a", schema(20)), Ok((2, 2)));
    catalog.set_mode("", Mode::ReadOnlyOverride, false).unwrap();
    assert_eq!(catalog.register("a", schema(30)), Err(NOT_PERMITTED));
}

#[test]
fn the_import_mode_needs_an_empty_scope_or_force() {
    let mut catalog = Fixture::new();
    catalog.register("a", schema(10)).unwrap();
    assert_eq!(catalog.set_mode("b", Mode::Import, false), Ok(()));
    for name in ["a", ""] {
        assert_eq!(catalog.set_mode(name, Mode::Import, false), Err(NOT_PERMITTED));
        assert_eq!(catalog.set_mode(name, Mode::Import, true), Ok(()));
    }
}

#[test]
fn a_label_belongs_to_one_live_version() {
    let mut catalog = Fixture::new();
    catalog.register("a", schema(10)).unwrap();
    assert_eq!(catalog.register("a", labelled(10, "1.0")), Ok((1, 1)));
    assert_eq!(catalog.register("a", schema(10)), Ok((1, 1)));
    assert_eq!(catalog.register("a", labelled(10, "2.0")), Err(NOT_PERMITTED));
    assert_eq!(catalog.register("a", labelled(20, "1.0")), Err(NOT_PERMITTED));
    assert_eq!(catalog.register("a", labelled(20, &"x".repeat(65))), Err(3));
    assert_eq!(catalog.versions("a"), "1:1:1.0");
    catalog.delete("a", Some(1), false).unwrap();
    catalog.register("a", labelled(20, "1.0")).unwrap();
    assert_eq!(catalog.versions("a"), "-1:1:1.0 2:2:1.0");
    catalog.register("a", schema(10)).unwrap();
    assert_eq!(catalog.versions("a"), "-1:1:1.0 2:2:1.0 3:1:", "id 1 keeps its label");
}

#[test]
fn converters_keep_their_age_and_go_with_their_subject() {
    let mut catalog = Fixture::new();
    assert_eq!(catalog.apply("a", converter("2", "3", "x")), Err(UNKNOWN_SUBJECT));
    catalog.register("a", schema(10)).unwrap();
    for (from, to, patch) in [("2", "3", "x"), ("1", "2", "y"), ("2", "3", "z"), ("3", "4", "w")] {
        catalog.apply("a", converter(from, to, patch)).unwrap();
    }
    let delete = || Change::DeleteConverter { from: "3".to_owned(), to: "4".to_owned() };
    assert_eq!(catalog.apply("a", delete()), Ok(()));
    assert_eq!(catalog.apply("a", delete()), Err(UNKNOWN_CONVERTER));
    catalog.0.reload();
    let converters = catalog.registry().subject("a").unwrap().converters();
    assert_eq!(converters.iter().map(|one| one.patch.as_str()).collect::<String>(), "zy");
    for number in 2..CONVERTERS_MAX {
        catalog.apply("a", converter("0", &number.to_string(), "")).unwrap();
    }
    assert_eq!(catalog.apply("a", converter("8", "9", "")), Err(FULL));
    assert_eq!(catalog.apply("a", converter("1", "2", "")), Ok(()));
    catalog.purge("a");
    catalog.0.reload();
    assert_eq!((catalog.registry().subject("a"), catalog.registry().bytes()), (None, 0));
}

#[test]
fn a_full_registry_refuses_new_schemas_until_one_is_removed() {
    let large = |number: u32, bytes: usize| {
        let mut new = schema(number);
        new.definition.text = "x".repeat(bytes);
        new
    };
    let mut catalog = Fixture::new();
    assert_eq!(catalog.register("a", large(1, TEXT_BYTES_MAX + 1)), Err(INVALID));
    let last = u32::try_from(BYTES_MAX / TEXT_BYTES_MAX).unwrap();
    for number in 1..last {
        catalog.register("a", large(number, TEXT_BYTES_MAX)).unwrap();
    }
    catalog.delete("a", Some(1), false).unwrap();
    assert_eq!(catalog.register("a", large(last, TEXT_BYTES_MAX)), Err(FULL));
    assert_eq!(catalog.register("b", large(2, TEXT_BYTES_MAX)), Ok((1, 2)), "it is stored once");
    catalog.delete("a", Some(1), true).unwrap();
    assert_eq!(catalog.register("a", large(last, TEXT_BYTES_MAX)), Ok((last, last)));
}

#[test]
fn invalid_names_and_low_feature_levels_are_rejected() {
    let mut catalog = Fixture::new();
    for name in ["", "a\0b", "x".repeat(256).as_str()] {
        assert_eq!(catalog.register(name, schema(10)), Err(3), "{name:?}");
    }
    assert_eq!(catalog.register("a/b c.proto", schema(10)), Ok((1, 1)));
    assert_eq!(Fixture::at(FeatureLevel(7)).register("a", schema(10)), Err(3));
}
