//! Tests of the origin of users across restores and upgrades.

use super::*;
use crate::catalog::Origin::{self, External, Local, Unknown};
use crate::catalog::access::{Password, ScramHash, ScramKeys, User};
use crate::catalog::backup::export_row;
use crate::catalog::kafka::KafkaCommand;
use crate::catalog::{AlterUser, CreateUser};
use crate::codec;
use crate::restore::Standby;

const OLD: FeatureLevel = FeatureLevel(FeatureLevel::LOCAL_USERS.0 - 1);
const NEW: FeatureLevel = FeatureLevel::LOCAL_USERS;

/// The writer of a backup.
#[derive(Clone, Copy, PartialEq)]
enum Release {
    /// It stores no origins.
    Older,
    Current,
}

fn keys() -> ScramKeys {
    ScramKeys { iterations: 4_096, stored_key: vec![1], ..ScramKeys::default() }
}

fn password() -> Option<Password> {
    Some(Password { sha256: keys(), ..Password::default() })
}

fn create(name: &str, password: Option<Password>) -> C {
    C::CreateUser(CreateUser {
        name: name.into(),
        password,
        roles: vec!["reader".into()],
        quota: None,
    })
}

/// Returns a catalog in which only `ops` has a password, and `k8s:pod` cannot have one.
fn with_users(level: FeatureLevel) -> Shard {
    let mut shard = bootstrapped_at("old", level);
    for command in [create("ann", None), create("k8s:pod", None), create("ops", password())] {
        shard.apply(command, &[]).unwrap();
    }
    shard
}

fn stored_origins(shard: &mut Shard) -> Vec<Option<Origin>> {
    shard.reload();
    let users = shard.machine.catalog().unwrap().access().users_after("");
    users.map(|user| user.origin).collect()
}

/// Restores a backup of `from`. With `is_standby`, the backup has secrets and is promoted.
fn restore(from: &mut Shard, by: Release, is_standby: bool, mut new: Shard) -> Shard {
    let cluster = from.machine.catalog().unwrap().cluster().unwrap().clone();
    let mut rows = Vec::new();
    for (part, _) in parts(from) {
        let RestoreCommand::Part { rows: more, .. } = part else { panic!("{part:?}") };
        rows.extend(more);
    }
    for row in &mut rows {
        let mut value = Bytes::from(row.value.clone());
        export_row(&cluster, &row.key, &mut value, is_standby).unwrap();
        let is_user =
            key::access::users(from.space).contains(&key::with_space(from.space, &row.key));
        if is_user && by == Release::Older {
            let user: User = codec::decode(value[0], &value).unwrap();
            value = codec::encode(value[0], &User { origin: None, ..user });
        }
        row.value = value.to_vec();
    }
    let (backup, number, parts) = (BACKUP, 0, 1);
    let mut commands = if is_standby {
        let standby = Standby {
            primary: "old".to_owned(),
            time_ms: 1,
            shard_count: 2,
            base: None,
            behind_ms_max: 1,
            complete_ms: None,
        };
        vec![
            RestoreCommand::Follow { backup, standby },
            RestoreCommand::Replace { backup, number, after: Vec::new(), last: Vec::new(), rows },
            RestoreCommand::Complete { backup },
        ]
    } else {
        vec![RestoreCommand::Begin { backup }, RestoreCommand::Part { backup, number, rows }]
    };
    let era = NewEra { era: Era::at(5_000), ..NewEra::default() };
    commands.push(RestoreCommand::Finish { backup, parts, era: Some(era) });
    for command in commands {
        restore_status(new.apply(command, &[]));
    }
    new
}

#[test]
fn a_restore_keeps_origins_or_reports_them_as_unknown() {
    for (level, by, is_standby, expected) in [
        (NEW, Release::Current, false, [External, External, Local]),
        (NEW, Release::Current, true, [External, External, Local]),
        (OLD, Release::Current, false, [External, External, Local]),
        (OLD, Release::Older, true, [External, External, Local]),
        (OLD, Release::Older, false, [Unknown, External, Unknown]),
    ] {
        let mut new = restore(&mut with_users(level), by, is_standby, bootstrapped("new"));
        assert_eq!(stored_origins(&mut new), expected.map(Some));
        let mut again = restore(&mut new, Release::Current, false, bootstrapped("third"));
        assert_eq!(stored_origins(&mut again), expected.map(Some));
        let catalog = again.machine.catalog().unwrap();
        assert!(catalog.access().user("ops").unwrap().is_local());
        assert_eq!(catalog.users_in_doubt(), expected.iter().filter(|it| **it == Unknown).count());
    }
}

#[test]
fn raising_the_level_stores_origins_and_doubts_users_that_were_restored_before() {
    let mut plain = with_users(OLD);
    let mut restored = restore(&mut plain, Release::Current, false, bootstrapped_at("new", OLD));
    restored.stamp.time_ms = 6_000;
    restored.apply(create("zoe", None), &[]).unwrap();
    let doubted = [Unknown, External, Unknown, External].map(Some);
    for is_standby in [false, true] {
        let mut third = restore(&mut restored, Release::Current, is_standby, bootstrapped("third"));
        assert_eq!(stored_origins(&mut third), doubted);
    }
    for (mut shard, expected) in
        [(plain, &[External, External, Local].map(Some)[..]), (restored, &doubted)]
    {
        assert!(stored_origins(&mut shard).iter().all(Option::is_none), "as on older nodes");
        shard.apply(C::SetFeatureLevel { level: NEW }, &[]).unwrap();
        assert_eq!(stored_origins(&mut shard), expected);
    }
}

#[test]
fn a_user_stays_local_without_its_password_until_it_is_declared_external() {
    let mut shard = with_users(NEW);
    let alter = |name: &str| AlterUser { name: name.to_owned(), ..AlterUser::default() };
    let external = || C::AlterUser(AlterUser { origin: Some(External), ..alter("ann") });
    let scram = |keys| {
        let changes = vec![(ScramHash::Sha256, keys)];
        C::Kafka(Box::new(KafkaCommand::AlterScram { user: "ann".to_owned(), changes }))
    };
    for (command, is_accepted, expected) in [
        (scram(Some(keys())), true, Local),
        (external(), false, Local),
        (scram(None), true, Local),
        (external(), true, External),
        (C::AlterUser(AlterUser { password: password(), ..alter("ann") }), true, Local),
    ] {
        assert_eq!(shard.apply(command, &[]).is_ok(), is_accepted);
        assert_eq!(stored_origins(&mut shard)[0], Some(expected));
    }
}

#[test]
fn an_external_user_of_the_new_cluster_does_not_pass_on_a_local_users_permissions() {
    let (mut old, mut new) = (with_users(NEW), bootstrapped("new"));
    let key = ParameterKey::new(Component::Permission, "/", "ops");
    old.apply(C::SetParameter(Parameter { key, value: "{}".to_owned() }), &[]).unwrap();
    new.apply(create("ops", None), &[]).unwrap();
    let mut new = restore(&mut old, Release::Current, false, new);
    assert_eq!(stored_origins(&mut new)[2], Some(Unknown));
}
