//! Tests of users, roles and access rules in the catalog.

use std::fmt::Write as _;

use kontiki_storage::key;

use super::frozen::hex;
use super::{Shard, spec};
use crate::catalog::access::{
    ADMINISTRATOR, Kind, Password, Quota, ResourceNames, Right, Rights, Rule, RuleSubject,
    ScramHash, ScramKeys,
};
use crate::catalog::kafka::KafkaCommand;
use crate::catalog::{self, AlterUser, Command, CreateUser, FeatureLevel, InitCluster, Limits};
use crate::rejection::{AccessRejection, Rejection};
use crate::shard::{self, encode_outcome};

fn bootstrapped(level: FeatureLevel) -> Shard {
    let mut shard = Shard::new(0);
    let init = InitCluster {
        cluster_id: "kontiki".to_owned(),
        shard_count: 2,
        replication_factor: 1,
        nodes: vec![spec(1, 1, None)],
        catalog_nodes: vec![kontiki_storage::id::NodeId(1)],
        limits: Limits::default(),
        feature_level: level,
    };
    shard.apply(Command::InitCluster(init), &[]).unwrap();
    shard
}

fn password(salt: u8) -> Password {
    let keys = |number| ScramKeys {
        iterations: 4_096,
        salt: vec![salt; 4],
        stored_key: vec![number; 4],
        server_key: vec![number + 1; 4],
    };
    Password { sha256: keys(1), sha512: keys(5), imported: None, separate: false }
}

fn create(name: &str, salt: u8, roles: &[&str]) -> Command {
    Command::CreateUser(CreateUser {
        name: name.to_owned(),
        password: Some(password(salt)),
        roles: roles.iter().map(|role| (*role).to_owned()).collect(),
        quota: None,
    })
}

fn alter(name: &str) -> AlterUser {
    AlterUser { name: name.to_owned(), ..AlterUser::default() }
}

fn rule(subject: RuleSubject) -> Rule {
    let rights = Rights::of(&[Right::Read, Right::Write]);
    let names = ResourceNames::Prefix("jobs.".to_owned());
    Rule { subject, allow: true, rights, kind: Some(Kind::Queue), names }
}

/// Applies `command` and returns its rejection code, or 0 on success.
fn code(shard: &mut Shard, command: Command) -> u16 {
    shard.apply(command, &[]).err().map_or(0, |rejection: Rejection| rejection.code())
}

#[test]
fn creating_a_user_is_idempotent_and_validated() {
    let mut shard = bootstrapped(FeatureLevel::ACCESS);
    assert_eq!(code(&mut shard, create("ann", 1, &["reader", ADMINISTRATOR, "reader"])), 0);
    assert_eq!(code(&mut shard, create("ann", 1, &[ADMINISTRATOR, "reader"])), 0, "repeated");
    assert_eq!(code(&mut shard, create("ann", 2, &["reader"])), 281);
    assert_eq!(code(&mut shard, create("bob", 1, &["crew"])), 280, "no such role");
    for name in ["", "a:b", "*", "a\n", &"x".repeat(256)] {
        assert_eq!(code(&mut shard, create(name, 1, &[])), 3, "{name:?}");
    }
    shard.reload();
    let access = shard.machine.catalog().unwrap().access();
    let ann = access.user("ann").expect("the user was created");
    assert_eq!(ann.roles, [ADMINISTRATOR, "reader"]);
    assert_eq!(access.users_after("").count(), 1);
    let debug_output = format!("{ann:?}");
    assert!(
        !debug_output.contains("stored_key") && !debug_output.contains("salt"),
        "{debug_output}"
    );
}

const WORKER: &str = "system:serviceaccount:shop:worker";

fn create_without_password(name: &str) -> Command {
    let name = name.to_owned();
    Command::CreateUser(CreateUser { name, password: None, roles: Vec::new(), quota: None })
}

fn add_user_rule(name: &str) -> Command {
    Command::AddRule { rule: rule(RuleSubject::User(name.to_owned())) }
}

#[test]
fn names_with_colons_need_their_feature_level() {
    for (level, expected) in [(FeatureLevel(7), 3), (FeatureLevel::NAMES_WITH_COLONS, 0)] {
        let mut shard = bootstrapped(level);
        for name in [WORKER, "spiffe://example.org/ns/shop/sa/worker"] {
            let role = Command::CreateRole { name: name.to_owned() };
            for command in [create_without_password(name), role, add_user_rule(name)] {
                assert_eq!(code(&mut shard, command), expected, "{name} at level {level}");
            }
        }
    }
}

#[test]
fn a_name_with_a_colon_has_no_password_and_is_no_pattern() {
    let mut shard = bootstrapped(FeatureLevel::NAMES_WITH_COLONS);
    assert_eq!(code(&mut shard, create(WORKER, 1, &[])), 3);
    assert_eq!(code(&mut shard, create_without_password(WORKER)), 0);
    let with_password = AlterUser { password: Some(password(1)), ..alter(WORKER) };
    assert_eq!(code(&mut shard, Command::AlterUser(with_password)), 3);
    let changes = vec![(ScramHash::Sha256, Some(password(1).sha256))];
    let scram = KafkaCommand::AlterScram { user: WORKER.to_owned(), changes };
    assert_eq!(code(&mut shard, Command::Kafka(Box::new(scram))), 3);
    let add_key = Some(("K1".to_owned(), "secret".to_owned()));
    assert_eq!(code(&mut shard, Command::AlterUser(AlterUser { add_key, ..alter(WORKER) })), 0);
    assert_eq!(code(&mut shard, add_user_rule("system:serviceaccount:shop:*")), 3);
}

#[test]
fn altering_a_user_changes_only_the_given_fields() {
    let mut shard = bootstrapped(FeatureLevel::ACCESS);
    assert_eq!(code(&mut shard, create("ann", 1, &["reader"])), 0);
    assert_eq!(code(&mut shard, create("bob", 1, &[])), 0);
    let key = Some(("K1".to_owned(), "secret".to_owned()));
    let with_key = AlterUser { add_key: key.clone(), ..alter("ann") };
    assert_eq!(code(&mut shard, Command::AlterUser(with_key.clone())), 0);
    assert_eq!(code(&mut shard, Command::AlterUser(with_key)), 0, "repeated");
    let duplicate_key = AlterUser { add_key: key, ..alter("bob") };
    assert_eq!(code(&mut shard, Command::AlterUser(duplicate_key)), 281);
    let quota = Some(Quota { connections: 3, ..Quota::default() });
    let limited = AlterUser { disabled: Some(true), quota, ..alter("ann") };
    assert_eq!(code(&mut shard, Command::AlterUser(limited)), 0);
    shard.reload();
    let access = shard.machine.catalog().unwrap().access();
    let ann = access.user_with_key("K1").expect("the key was added");
    assert_eq!((ann.roles.len(), ann.keys.len(), ann.disabled, ann.quota), (1, 1, true, quota));
    let remove_key = AlterUser { remove_key: Some("K1".to_owned()), ..alter("ann") };
    assert_eq!(code(&mut shard, Command::AlterUser(remove_key.clone())), 0);
    assert_eq!(code(&mut shard, Command::AlterUser(remove_key)), 280);
    assert_eq!(code(&mut shard, Command::DeleteUser { name: "ann".to_owned() }), 0);
    assert_eq!(code(&mut shard, Command::DeleteUser { name: "ann".to_owned() }), 280);
}

#[test]
fn a_role_in_use_cannot_be_deleted() {
    let mut shard = bootstrapped(FeatureLevel::ACCESS);
    let crew = || "crew".to_owned();
    let delete = || Command::DeleteRole { name: crew() };
    assert_eq!(code(&mut shard, Command::CreateRole { name: crew() }), 0);
    assert_eq!(code(&mut shard, Command::CreateRole { name: crew() }), 281);
    assert_eq!(code(&mut shard, Command::CreateRole { name: "reader".to_owned() }), 281);
    assert_eq!(code(&mut shard, create("ann", 1, &["crew"])), 0);
    assert_eq!(code(&mut shard, delete()), 283);
    let none = AlterUser { roles: Some(Vec::new()), ..alter("ann") };
    assert_eq!(code(&mut shard, Command::AlterUser(none)), 0);
    assert_eq!(code(&mut shard, Command::AddRule { rule: rule(RuleSubject::Role(crew())) }), 0);
    assert_eq!(code(&mut shard, delete()), 283);
    let number = shard.machine.catalog().unwrap().access().rules().next().unwrap().number;
    assert_eq!(code(&mut shard, Command::DeleteRule { number }), 0);
    assert_eq!(code(&mut shard, delete()), 0);
    assert_eq!(code(&mut shard, Command::DeleteRole { name: "reader".to_owned() }), 283);
}

#[test]
fn adding_a_rule_is_idempotent() {
    let mut shard = bootstrapped(FeatureLevel::ACCESS);
    let add = |subject| Command::AddRule { rule: rule(subject) };
    let mut added = |subject| match shard.apply(add(subject), &[]) {
        Ok(shard::Reply::Catalog(catalog::Reply::RuleAdded { number, existed })) => {
            (number, existed)
        }
        other => panic!("{other:?}"),
    };
    let (first, existed) = added(RuleSubject::AllUsers);
    assert!(!existed);
    assert_eq!(added(RuleSubject::AllUsers), (first, true));
    assert_ne!(added(RuleSubject::User("ann".to_owned())).0, first, "the user need not exist");
    let administrator = RuleSubject::Role(ADMINISTRATOR.to_owned());
    assert_eq!(code(&mut shard, add(administrator)), 3, "the rule would have no effect");
    let no_permissions = Rule { rights: Rights::default(), ..rule(RuleSubject::AllUsers) };
    assert_eq!(code(&mut shard, Command::AddRule { rule: no_permissions }), 3);
}

#[test]
fn the_rules_of_a_user_are_found_without_those_of_others() {
    for others in [10, 100] {
        let mut shard = bootstrapped(FeatureLevel::ACCESS);
        for name in (0..others).map(|it| format!("ann{it}")).chain(["ann".to_owned()]) {
            assert_eq!(code(&mut shard, add_user_rule(&name)), 0);
        }
        let own = |shard: &Shard| -> Vec<u64> {
            let access = shard.machine.catalog().unwrap().access();
            access.rules_of(RuleSubject::User("ann".to_owned())).map(|it| it.number).collect()
        };
        let numbers = own(&shard);
        assert_eq!(numbers.len(), 1);
        assert_eq!(code(&mut shard, Command::DeleteRule { number: numbers[0] }), 0);
        assert!(own(&shard).is_empty());
    }
}

#[test]
fn users_require_their_feature_level() {
    let mut shard = bootstrapped(FeatureLevel(3));
    let rejection = shard.apply(create("ann", 1, &[]), &[]).expect_err("the level is too low");
    let level = AccessRejection::FeatureLevelTooLow {
        current: FeatureLevel(3),
        needed: FeatureLevel::ACCESS,
    };
    assert_eq!(rejection, Rejection::Access(level));
}

#[test]
fn a_rule_for_transactions_requires_their_feature_level() {
    let rule = Rule { kind: Some(Kind::Transaction), ..rule(RuleSubject::AllUsers) };
    for (level, expected) in [(FeatureLevel(7), 284), (FeatureLevel::TRANSACTIONS, 0)] {
        let add = Command::AddRule { rule: rule.clone() };
        assert_eq!(code(&mut bootstrapped(level), add), expected);
    }
}

#[test]
fn a_rule_for_subjects_requires_their_feature_level() {
    let rule = Rule { kind: Some(Kind::Subject), ..rule(RuleSubject::AllUsers) };
    for (level, expected) in [(FeatureLevel(7), 284), (FeatureLevel::SCHEMAS, 0)] {
        let add = Command::AddRule { rule: rule.clone() };
        assert_eq!(code(&mut bootstrapped(level), add), expected);
    }
}

#[test]
fn kafka_commands_require_their_feature_level_and_their_rows_are_loaded() {
    use crate::catalog::access::{AclOperation, ScramHash};
    use crate::catalog::client_quota::{EntityName, QuotaEntity, Traffic};
    use crate::catalog::kafka::{Acl, KafkaCommand};
    let acl = |operation| Acl {
        kind: Kind::Topic,
        names: ResourceNames::Prefix(String::new()),
        subject: RuleSubject::AllUsers,
        operation,
        allow: false,
    };
    let entity = QuotaEntity { user: EntityName::Default, client_id: EntityName::Absent };
    let keys = vec![(ScramHash::Sha512, Some(password(1).sha512))];
    let commands = [
        KafkaCommand::CreateAcls([AclOperation::All, AclOperation::Read].map(acl).into()),
        KafkaCommand::DeleteAcls(vec![acl(AclOperation::All)]),
        KafkaCommand::AlterScram { user: "ann".to_owned(), changes: keys },
        KafkaCommand::AlterClientQuota { entity, changes: vec![(Traffic::Fetch, Some(7))] },
    ];
    let mut old = bootstrapped(FeatureLevel(7));
    let mut shard = bootstrapped(FeatureLevel::KAFKA_ADMIN);
    for command in commands.map(|command| Command::Kafka(Box::new(command))) {
        assert_eq!(code(&mut old, command.clone()), 284);
        assert_eq!(code(&mut shard, command), 0);
    }
    shard.reload();
    let access = shard.machine.catalog().unwrap().access();
    let acls: Vec<Acl> = access.rules().flat_map(|row| row.acls()).collect();
    assert_eq!(acls, [acl(AclOperation::Read)]);
    let stored = access.user("ann").unwrap().password.as_ref().unwrap();
    assert!(stored.separate && stored.keys(ScramHash::Sha256).is_none());
    assert_eq!(access.client_quotas().values().next().unwrap().fetch, Some(7));
}

/// Frozen encodings of version 1: changing a line breaks every existing log.
#[test]
fn encoding_is_frozen() {
    let quota = Quota { connections: 1, requests_per_s: 2, bytes_per_s: 70_000 };
    let alter_user = AlterUser {
        name: "ann".to_owned(),
        password: Some(password(2)),
        roles: Some(vec!["reader".to_owned()]),
        disabled: Some(false),
        quota: Some(quota),
        add_key: Some(("K1".to_owned(), "s".to_owned())),
        remove_key: None,
        quota_change: None,
        origin: None,
    };
    let all_users =
        Rule { kind: None, names: ResourceNames::Exact("x".into()), ..rule(RuleSubject::AllUsers) };
    let commands: [shard::Command; 8] = [
        create("ann", 1, &["reader"]).into(),
        Command::AlterUser(alter_user).into(),
        Command::AlterUser(AlterUser { remove_key: Some("K2".into()), ..alter("ann") }).into(),
        Command::CreateRole { name: "crew".to_owned() }.into(),
        Command::AddRule { rule: rule(RuleSubject::Role("crew".to_owned())) }.into(),
        Command::AddRule { rule: all_users }.into(),
        Command::DeleteRule { number: 7 }.into(),
        Command::DeleteUser { name: "bob".to_owned() }.into(),
    ];
    let mut shard = bootstrapped(FeatureLevel::ACCESS);
    let mut text = String::new();
    for command in commands {
        let bytes = command.encode();
        assert_eq!(shard::Command::decode(&bytes), Ok(command.clone()));
        writeln!(text, "command {}", hex(&bytes)).unwrap();
        let shard::Command::Catalog(command) = command else { panic!("not a catalog command") };
        let outcome = shard.apply(command, &[]);
        writeln!(text, "outcome {}", hex(&encode_outcome(&outcome))).unwrap();
    }
    shard.write();
    let rows = shard.rows.all();
    let ranges = [
        key::access::users(shard.space),
        key::access::roles(shard.space),
        key::access::rules(shard.space),
    ];
    for (row_key, value) in rows.iter() {
        if ranges.iter().any(|range| range.start <= *row_key && *row_key < range.end) {
            writeln!(text, "row {} {}", hex(row_key), hex(value)).unwrap();
        }
    }
    let frozen = include_str!("access.txt");
    assert!(text == frozen, "the encoding changed to:\n\n{text}");
}

#[test]
fn a_rule_can_name_a_long_group_from_its_feature_level() {
    let (old, new) = (FeatureLevel::KAFKA_ADMIN, FeatureLevel::LONG_GROUP_NAMES);
    for (level, kind, bytes, is_valid) in [
        (old, Kind::Group, 256, false),
        (new, Kind::Group, 32_767, true),
        (new, Kind::Group, 32_768, false),
        (new, Kind::Topic, 256, false),
    ] {
        let names = ResourceNames::Exact("g".repeat(bytes));
        let rule = Rule { kind: Some(kind), names, ..rule(RuleSubject::AllUsers) };
        let outcome = bootstrapped(level).apply(Command::AddRule { rule }, &[]);
        assert_eq!(outcome.is_ok(), is_valid, "{level} {kind} {bytes}");
    }
}
