use super::*;

/// Runs a shell script as the child process, in place of a real simulation run.
fn run(script: &str, limit: Duration, stop: &CancelFlag) -> ChildOutcome {
    let mut args = OneArgs::default();
    args.config.seed = 5;
    args.config.profile = "calm".to_owned();
    Spawner::for_script(script, limit).run(&args, stop)
}

const LONG: Duration = Duration::from_secs(60);

fn finished(outcome: ChildOutcome) -> RunResult {
    match outcome {
        ChildOutcome::Finished(finished) => *finished,
        other @ (ChildOutcome::Canceled | ChildOutcome::Fatal(_)) => panic!("{other:?}"),
    }
}

#[test]
fn result_is_parsed_from_stdout() {
    let json = serde_json::to_string(&RunResult { seed: 5, events: 9, ..RunResult::default() });
    let script =
        format!("echo noise; echo '{}'; echo more >&2", json.expect("the result serializes"));
    let finished = finished(run(&script, LONG, &CancelFlag::default()));
    assert_eq!((finished.seed, finished.events, finished.died), (5, 9, None));
}

#[test]
fn panic_is_a_failure_with_the_tail_of_stderr() {
    let plan = Plan { nodes: 3, ..Plan::default() };
    let announced = serde_json::to_string(&PlanAnnouncement { plan: plan.clone() })
        .expect("the plan serializes");
    let script = format!(
        "echo '{announced}'; for i in $(seq 150); do echo line $i >&2; done; \
         echo 'panicked at raft/src/a.rs:3:4' >&2; exit 101"
    );
    let finished = finished(run(&script, LONG, &CancelFlag::default()));
    let died = finished.died.expect("the process crashed");
    assert!(died.starts_with("exit status: 101\nline 52\n"), "{died}");
    assert!(died.ends_with("line 150\npanicked at raft/src/a.rs:3:4"), "{died}");
    assert_eq!((finished.seed, finished.profile.as_str(), finished.plan), (5, "calm", plan));
}

#[test]
fn a_hang_is_a_failure() {
    let finished =
        finished(run("exec sleep 600", Duration::from_millis(50), &CancelFlag::default()));
    assert_eq!(finished.died.as_deref(), Some("killed after the timeout of 0 s"));
}

#[test]
fn canceled_process_is_killed() {
    let stop = CancelFlag::default();
    stop.set();
    assert!(matches!(run("exec sleep 600", LONG, &stop), ChildOutcome::Canceled));
}

#[test]
fn exit_status_2_is_fatal_and_not_a_run_failure() {
    let outcome = run("echo no such flag >&2; exit 2", LONG, &CancelFlag::default());
    assert!(
        matches!(&outcome, ChildOutcome::Fatal(error) if error == "no such flag"),
        "{outcome:?}"
    );
}
