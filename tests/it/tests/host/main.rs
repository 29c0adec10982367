//! Tests that need host features: user namespaces, seccomp, or a high open file limit.
//!
//! A test whose requirement is not met is reported as ignored. With `CI=true` it fails instead.

// Every function of this crate is part of a test.
#![allow(clippy::unwrap_used)]
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "tests print diagnostics")]

mod cold_reads;
mod connections;
mod default_ports;
mod engine;
mod full_disks;
mod plain_text;
mod power_loss;
mod write_order;

use std::path::Path;
use std::process::ExitCode;

use kontiki_it::process;
use kontiki_it::slow_disk::SlowDisk;
use libtest_mimic::{Arguments, Trial};

/// `Err` explains what the host lacks.
type Requirement = Result<(), String>;

fn trial(name: &str, requirement: &Requirement, test: fn()) -> Trial {
    let is_ci = std::env::var_os("CI").is_some_and(|value| value == "true");
    let is_skipped = requirement.is_err() && !is_ci;
    if let (true, Err(missing)) = (is_skipped, requirement) {
        eprintln!("{name} is skipped: {missing}");
    }
    let requirement = requirement.clone();
    let run = move || {
        requirement?;
        test();
        Ok(())
    };
    Trial::test(name, run).with_ignored_flag(is_skipped)
}

fn user_namespaces() -> Requirement {
    let missing = "cannot mount a tmpfs with `unshare --user --mount`: enable user namespaces";
    process::supports_small_disks().then_some(()).ok_or_else(|| missing.to_owned())
}

fn network_namespaces() -> Requirement {
    let missing = "cannot run `ip` with `unshare --user --net`: enable user namespaces";
    let output = default_ports::isolated("ip link set lo up").output();
    output.is_ok_and(|it| it.status.success()).then_some(()).ok_or_else(|| missing.to_owned())
}

fn seccomp() -> Requirement {
    SlowDisk::run(|_| {}).map_err(|error| format!("cannot install a seccomp listener: {error}"))
}

fn open_files(needed: u64) -> Requirement {
    let limit = process::raise_open_files();
    let missing = || format!("the open file limit is {limit}: raise `ulimit -Hn` to {needed}");
    (limit >= needed).then_some(()).ok_or_else(missing)
}

fn main() -> ExitCode {
    if let Some(mount_point) = std::env::var_os(engine::MOUNT_POINT) {
        engine::run_on_small_disk(Path::new(&mount_point));
        return ExitCode::SUCCESS;
    }
    let (namespaces, files) = (user_namespaces(), open_files(connections::OPEN_FILES_MIN));
    let trials = vec![
        trial(
            "cluster_recovers_after_all_disks_fill_up",
            &namespaces,
            full_disks::cluster_recovers_after_all_disks_fill_up,
        ),
        trial(
            "leader_with_full_disk_is_replaced",
            &namespaces,
            full_disks::leader_with_full_disk_is_replaced,
        ),
        trial(
            "deletions_free_a_completely_full_disk",
            &namespaces,
            full_disks::deletions_free_a_completely_full_disk,
        ),
        trial(
            "engine_writes_and_reopens_on_full_disk",
            &namespaces,
            engine::engine_writes_and_reopens_on_full_disk,
        ),
        trial("no_runtime_thread_waits_for_a_disk_read", &seccomp(), || {
            SlowDisk::run(cold_reads::no_runtime_thread_waits_for_a_disk_read).unwrap();
        }),
        trial("large_writes_survive_the_loss_of_unsynced_segments", &seccomp(), || {
            SlowDisk::run(power_loss::large_writes_survive_the_loss_of_unsynced_segments).unwrap();
        }),
        trial("a_slow_leader_hands_over_without_reordering_writes", &seccomp(), || {
            SlowDisk::run(write_order::a_slow_leader_hands_over_without_reordering_writes).unwrap();
        }),
        trial(
            "late_followers_delay_writes_without_refusing_them",
            &Ok(()),
            write_order::late_followers_delay_writes_without_refusing_them,
        ),
        trial("ten_thousand_idle_connections", &files, connections::ten_thousand_idle_connections),
        trial(
            "only_an_explicit_registry_port_in_use_prevents_startup",
            &network_namespaces(),
            default_ports::only_an_explicit_registry_port_in_use_prevents_startup,
        ),
        trial(
            "credentials_need_tls_beyond_loopback",
            &network_namespaces(),
            plain_text::credentials_need_tls_beyond_loopback,
        ),
    ];
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}
