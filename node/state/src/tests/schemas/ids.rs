//! Ids and version numbers. No id ever names two schemas.

use super::{Fixture, NOT_PERMITTED, imported, referring, schema};
use crate::catalog::schemas::{Change, Config, Converter, ID_MAX, Mode, NewVersion, RETIRED_MAX};
use crate::era::Era;
use crate::level::FeatureLevel;
use crate::restore::{BackupId, NewEra, QueueEnds, RestoreCommand};

#[test]
fn ids_count_schemas_and_versions_count_per_subject() {
    let mut catalog = Fixture::new();
    assert_eq!(catalog.register("a", schema(10)), Ok((1, 1)));
    assert_eq!(catalog.register("a", schema(20)), Ok((2, 2)));
    assert_eq!(catalog.register("a", schema(10)), Ok((1, 1)));
    assert_eq!(catalog.register("b", schema(20)), Ok((1, 2)));
    assert_eq!(catalog.register("b", schema(30)), Ok((2, 3)));
    assert_eq!(catalog.versions("a"), "1:1: 2:2:");
}

#[test]
fn a_soft_deleted_schema_returns_with_its_id_as_a_new_version() {
    let mut catalog = Fixture::new();
    catalog.register("a", NewVersion { label: "1.0".to_owned(), ..schema(10) }).unwrap();
    catalog.register("a", schema(20)).unwrap();
    catalog.delete("a", None, false).unwrap();
    assert_eq!(catalog.register("a", schema(10)), Ok((3, 1)));
    assert_eq!(catalog.versions("a"), "-2:2: 3:1:1.0");
}

#[test]
fn a_permanent_deletion_restarts_versions_but_frees_no_id() {
    let mut catalog = Fixture::new();
    catalog.register("a", schema(10)).unwrap();
    catalog.register("a", schema(20)).unwrap();
    catalog.register("b", schema(10)).unwrap();
    catalog.purge("a");
    catalog.0.reload();
    assert!(catalog.registry().schema(&1.into()).is_some());
    assert!(catalog.registry().schema(&2.into()).is_none());
    assert_eq!(catalog.register("a", schema(30)), Ok((1, 3)));
    catalog.set_mode("c", Mode::Import, false).unwrap();
    for id in [1, 2, 3] {
        assert_eq!(catalog.register("c", imported(40, id, 1)), Err(NOT_PERMITTED), "{id}");
    }
    assert_eq!(catalog.register("c", imported(20, 2, 1)), Ok((1, 2)), "the id's own schema");
    assert_eq!(catalog.versions("c"), "1:2:");
}

#[test]
fn imports_keep_ids_and_versions_in_any_order() {
    let mut catalog = Fixture::new();
    assert_eq!(catalog.register("a", imported(10, 500, 7)), Err(NOT_PERMITTED));
    catalog.set_mode("", Mode::Import, false).unwrap();
    assert_eq!(catalog.register("a", schema(10)), Err(NOT_PERMITTED), "an import needs an id");
    for _ in 0..2 {
        assert_eq!(catalog.register("a", imported(10, 500, 7)), Ok((7, 500)));
    }
    assert_eq!(catalog.register("a", imported(20, 4, 2)), Ok((2, 4)));
    assert_eq!(catalog.register("a", imported(30, 5, 2)), Err(NOT_PERMITTED));
    assert_eq!(catalog.register("a", NewVersion { id: Some(6), ..schema(30) }), Ok((8, 6)));
    assert_eq!(catalog.register("b", imported(10, 9, 1)), Ok((1, 9)), "a second id");
    assert_eq!(catalog.register("c", imported(40, ID_MAX, 1)), Ok((1, ID_MAX)));
    for id in [0, ID_MAX + 1] {
        assert_eq!(catalog.register("c", imported(50, id, 2)), Err(3));
    }
    catalog.set_mode("", Mode::ReadWrite, false).unwrap();
    assert_eq!(catalog.register("a", schema(10)), Ok((7, 500)));
    assert_eq!(catalog.register("a", schema(50)), Ok((9, 501)));
    assert_eq!(catalog.versions("a"), "2:4: 7:500: 8:6: 9:501:");
}

#[test]
fn only_an_import_into_the_registry_raises_the_counter() {
    let raise = |mode: Mode, last_id: u32| {
        let config = Config { mode: Some(mode), ..Config::default() };
        Change::Configure { config, force: false, last_id: Some(last_id) }
    };
    let mut catalog = Fixture::new();
    assert_eq!(catalog.apply("", raise(Mode::ReadWrite, 90)), Err(NOT_PERMITTED));
    assert_eq!(catalog.apply("a", raise(Mode::Import, 90)), Err(NOT_PERMITTED));
    assert_eq!(catalog.apply("", raise(Mode::Import, ID_MAX)), Err(3));
    for last_id in [40, 7] {
        catalog.apply("", raise(Mode::Import, last_id)).unwrap();
    }
    assert_eq!(catalog.register("a", imported(10, 5, 1)), Ok((1, 5)));
    catalog.set_mode("", Mode::ReadWrite, false).unwrap();
    catalog.0.reload();
    assert_eq!(catalog.register("a", schema(20)), Ok((2, 41)));
}

#[test]
fn the_ids_of_old_deletions_stay_reserved_in_bounded_space() {
    let mut catalog = Fixture::new();
    let count = u32::try_from(RETIRED_MAX).unwrap() + 1;
    for number in 1..=count {
        assert_eq!(catalog.register("a", schema(number)), Ok((1, number)));
        catalog.purge("a");
        catalog.0.write();
        catalog.0.effects = Default::default();
    }
    assert_eq!(catalog.registry().bytes(), 0);
    assert!(catalog.0.rows.all().len() < RETIRED_MAX + 20);
    catalog.0.reload();
    catalog.set_mode("", Mode::Import, false).unwrap();
    assert_eq!(catalog.register("a", imported(1, 1, 1)), Err(NOT_PERMITTED), "it is forgotten");
    assert_eq!(catalog.register("a", imported(2, 2, 1)), Ok((1, 2)));
}

fn restored(old: &mut Fixture, minutes: i64) -> Fixture {
    restored_into(old, Fixture::new(), minutes)
}

pub(super) fn restored_into(old: &mut Fixture, empty: Fixture, minutes: i64) -> Fixture {
    let era = NewEra {
        era: Era::at(1_800_000_000_000 + minutes * 60_000),
        ends: QueueEnds::new(),
        ..NewEra::default()
    };
    let mut new = Fixture(old.0.restored_in_era(empty.0, true, Some(era)));
    new.0.reload();
    new
}

#[test]
fn a_restore_keeps_all_rows_and_skips_the_ids_that_the_backup_lacks() {
    let mut old = Fixture::new();
    let mut of_empty = restored(&mut old, 0);
    old.register("gone", schema(5)).unwrap();
    old.purge("gone");
    old.register("a", schema(10)).unwrap();
    old.register("b", referring(20, "a", 1)).unwrap();
    let converter = Converter { from: "1".into(), to: "2".into(), patch: "[]".into() };
    old.apply("a", Change::SetConverter(converter)).unwrap();
    old.set_mode("c", Mode::Import, false).unwrap();

    let (mut first, mut second) = (restored(&mut old, 1), restored(&mut old, 2));
    for name in ["a", "b", "c"] {
        assert_eq!(first.registry().subject(name), old.registry().subject(name));
    }
    assert_eq!(first.registry().schema(&3.into()), old.registry().schema(&3.into()));
    assert_eq!(first.registry().bytes(), old.registry().bytes());
    assert_eq!(first.register("c", imported(30, 1, 1)), Err(NOT_PERMITTED));
    let ids = [&mut old, &mut of_empty, &mut first, &mut second]
        .map(|catalog| catalog.register("a", schema(30)).unwrap().1);
    assert_eq!(ids, [4, 222_163_201, 222_163_261, 222_163_321]);
}

#[test]
fn a_restore_cannot_give_the_id_of_a_deleted_schema_to_another() {
    let used = |number| {
        let mut used = Fixture::at(FeatureLevel::RESTORE_AFTER_USE);
        used.register("a", schema(number)).unwrap();
        used.purge("a");
        used
    };
    let mut old = Fixture::new();
    old.register("a", schema(10)).unwrap();
    let same = restored_into(&mut old, used(10), 0);
    assert!(same.registry().schema(&1.into()).is_some() && !same.registry().is_retired(1));

    let (mut other, backup) = (used(20), BackupId([7; 16]));
    assert!(other.0.machine.catalog().unwrap().check_restorable().is_err(), "not as a standby");
    let begin = || RestoreCommand::Begin { backup };
    other.0.apply(begin(), &[]).unwrap();
    let mut parts = crate::tests::restoring::parts(&mut old.0).into_iter();
    let refusal = parts.find_map(|(part, _)| other.0.apply(part, &[]).err());
    assert_eq!(refusal.unwrap().code(), 291);
    let mut restoring = Fixture::new();
    restoring.0.apply(begin(), &[]).unwrap();
    assert_eq!(restoring.register("a", schema(10)), Err(290));
}
