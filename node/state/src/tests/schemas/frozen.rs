//! The encodings of feature level 8: changing a line makes stored data unreadable.

use std::fmt::Write as _;

use kontiki_storage::key;

use super::{Fixture, imported, referring, schema};
use crate::catalog::Command;
use crate::catalog::schemas::{
    Change, Compatibility, Config, Converter, Mode, NewVersion, SchemaCommand, SchemaFormat,
    Selector,
};
use crate::rejection::{Rejection, SchemaRejection};
use crate::tests::frozen::{compare, hex};
use crate::{codec, shard};

fn changes() -> Vec<(&'static str, Change)> {
    let config = Config {
        compatibility: Some(Compatibility::FullTransitive),
        normalize: Some(true),
        mode: Some(Mode::Import),
        contract: None,
    };
    let mut import = NewVersion { label: "l".to_owned(), ..imported(2, 300, 4) };
    import.definition = referring(2, "a", 1).definition;
    import.definition.metadata = "m".to_owned();
    import.definition.rule_set = "s".to_owned();
    let converter = |to: &str| Converter { from: "1".into(), to: to.into(), patch: "[]".into() };
    vec![
        ("a", Change::Register(schema(1))),
        ("b", Change::Configure { config, force: true, last_id: None }),
        ("b", Change::Register(import)),
        ("a", Change::SetConverter(converter("2"))),
        ("a", Change::DeleteConverter { from: "1".into(), to: "9".into() }),
        ("c", Change::Register(schema(3))),
        ("c", Change::Delete { is_permanent: false, selector: Some(Selector::Latest) }),
        ("c", Change::Delete { is_permanent: true, selector: Some(Selector::Number(1)) }),
        ("c", Change::Delete { is_permanent: true, selector: None }),
    ]
}

#[test]
fn commands_replies_and_rows_are_frozen() {
    let mut catalog = Fixture::new();
    let mut text = String::new();
    for (subject, change) in changes() {
        let command =
            SchemaCommand { subject: subject.to_owned(), seen: catalog.version(), change };
        let command = shard::Command::from(Command::Schemas(Box::new(command)));
        let bytes = command.encode();
        assert_eq!(shard::Command::decode(&bytes), Ok(command));
        writeln!(text, "command {}", hex(&bytes)).unwrap();
        writeln!(text, "reply {}", hex(&catalog.0.apply_bytes(&bytes, &[]))).unwrap();
    }
    catalog.0.reload();
    let registry = key::schema::all(catalog.0.space);
    for (row_key, value) in catalog.0.rows.all().iter().filter(|row| registry.contains(&row.0)) {
        writeln!(text, "row {} {}", hex(key::strip_space(row_key)), hex(value)).unwrap();
    }
    compare("schemas", &text, include_str!("frozen_8.txt"));
}

#[test]
fn raising_the_id_counter_is_frozen() {
    let config = Config { mode: Some(Mode::Import), ..Config::default() };
    let change = Change::Configure { config, force: false, last_id: Some(300) };
    let command = SchemaCommand { subject: String::new(), seen: Fixture::new().version(), change };
    let bytes = shard::Command::from(Command::Schemas(Box::new(command))).encode();
    assert_eq!(hex(&bytes), "0182018182182a8183600182028383f6f603f419012c");
}

#[test]
fn choices_keep_their_numbers() {
    fn numbers<T: minicbor::Encode<()>>(all: &[T]) -> Vec<u8> {
        all.iter().map(|one| codec::encode(1, one)[1]).collect()
    }
    let levels: Vec<&str> = Compatibility::ALL.iter().map(|level| level.name()).collect();
    let expected =
        "NONE BACKWARD BACKWARD_TRANSITIVE FORWARD FORWARD_TRANSITIVE FULL FULL_TRANSITIVE";
    assert_eq!(levels.join(" "), expected);
    assert_eq!(numbers(Compatibility::ALL), [0, 1, 2, 3, 4, 5, 6]);
    let modes = [Mode::ReadWrite, Mode::ReadOnly, Mode::ReadOnlyOverride, Mode::Import];
    assert_eq!(numbers(&modes), [0, 1, 2, 3]);
    assert_eq!(
        numbers(&[SchemaFormat::Avro, SchemaFormat::Json, SchemaFormat::Protobuf]),
        [0, 1, 2]
    );
}

#[test]
fn rejections_are_encoded_with_their_codes() {
    use SchemaRejection as S;
    let text = || "a".to_owned();
    let all = [
        S::Changed(text()),
        S::UnknownSubject(text()),
        S::UnknownVersion(text(), 1),
        S::Invalid(text()),
        S::InUse(text()),
        S::NotPermitted(text()),
        S::NotSoftDeleted(text(), 1),
        S::SoftDeleted(text()),
        S::Full(text()),
        S::UnknownConverter(text(), text(), text()),
    ];
    for (code, rejection) in (320_u16..).zip(all.map(Rejection::from)) {
        let bytes = rejection.encode();
        assert_eq!(rejection.code(), code);
        assert!(hex(&bytes).starts_with(&format!("0182190140818219{code:04x}")), "{rejection}");
        assert_eq!(Rejection::decode(&bytes), Ok(rejection));
    }
}
