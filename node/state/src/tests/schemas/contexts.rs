//! Contexts, each of which has its own ids and settings.

use super::ids::restored_into;
use super::{CHANGED, Fixture, NOT_PERMITTED, imported, referring, schema};
use crate::catalog::schemas::{Change, Mode};
use crate::catalog::{Command, FeatureLevel};

const LEVEL: FeatureLevel = FeatureLevel::SCHEMA_CONTEXTS;

#[test]
fn an_id_is_reserved_in_its_context_also_after_a_deletion_and_a_restore() {
    let mut old = Fixture::at(LEVEL);
    for (number, context) in [(10, ""), (20, ":.x:"), (30, ":.y:")] {
        old.set_mode(context, Mode::Import, false).unwrap();
        assert_eq!(old.register(&format!("{context}a"), imported(number, 7, 1)), Ok((1, 7)));
    }
    old.purge(":.x:a");
    let mut new = restored_into(&mut old, Fixture::at(LEVEL), 0);
    for catalog in [&mut old, &mut new] {
        catalog.0.reload();
        let texts = catalog.registry().schemas_numbered(7).map(|it| it.definition.text.as_str());
        assert_eq!(texts.collect::<Vec<_>>(), ["10", "30"]);
        for name in ["b", ":.x:b", ":.y:b"] {
            assert_eq!(catalog.register(name, imported(40, 7, 1)), Err(NOT_PERMITTED));
        }
        assert_eq!(catalog.register(":.x:b", imported(20, 7, 1)), Ok((1, 7)));
    }
}

#[test]
fn a_context_inherits_only_the_overriding_mode() {
    let mut catalog = Fixture::at(LEVEL);
    assert_eq!(catalog.register("a", schema(10)), Ok((1, 1)));
    catalog.set_mode("", Mode::ReadOnly, false).unwrap();
    assert_eq!(catalog.register(":.x:a", schema(10)), Ok((1, 2)));
    assert_eq!(catalog.register(":.x:b", schema(10)), Ok((1, 2)));
    assert_eq!(catalog.set_mode(":.x:", Mode::Import, false), Err(NOT_PERMITTED));
    let seen = catalog.version();
    catalog.set_mode(":.x:", Mode::ReadWrite, false).unwrap();
    assert_eq!(
        catalog.apply_seen(seen, ":.x:a", Change::Register(schema(20))).err(),
        Some(CHANGED)
    );
    catalog.set_mode("", Mode::ReadOnlyOverride, false).unwrap();
    assert_eq!(catalog.register(":.x:a", schema(20)), Err(NOT_PERMITTED));
}

#[test]
fn a_subject_from_an_older_level_stays_in_the_default_context() {
    let mut catalog = Fixture::new();
    catalog.register("a", schema(10)).unwrap();
    assert_eq!(catalog.register(":.x:old", schema(10)), Ok((1, 1)));
    catalog.0.apply(Command::SetFeatureLevel { level: LEVEL }, &[]).unwrap();

    assert_eq!(catalog.register(":.x:new", schema(10)), Ok((1, 2)));
    assert_eq!(catalog.register(":.x:old", referring(20, "a", 1)), Ok((2, 3)));
    assert_eq!(catalog.versions(":.x:old"), "1:1: 2:3:");
    assert!(catalog.registry().schema(&3.into()).is_some());
    assert!(catalog.registry().schema(&2.into()).is_none());
    catalog.set_mode("", Mode::ReadOnly, false).unwrap();
    assert_eq!(catalog.register(":.x:old", schema(30)), Err(NOT_PERMITTED));
}
