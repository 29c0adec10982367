//! Default ports that are in use. The nodes run in a network namespace of their own, so that these
//! ports cannot clash with other processes.

use std::process::Command;

use kontiki_it::process;
use kontiki_it::scratch::ScratchDir;

/// Starts two servers (`$1`). The first has its HTTP listener on the registry's default port, and
/// the second asks for that port explicitly.
const REGISTRY_PORT_IN_USE: &str = r#"
ip link set lo up || exit
: >log
"$1" server --node-id=1 --data-dir=one --initial-members=1=127.0.0.1:9641 \
    --set=cluster.founding_wait_ms=0 --http-listen=127.0.0.1:8081 >>log 2>&1 & server=$!
trap 'kill $server; wait; cat log second' EXIT
for _ in $(seq 300); do "$1" topic create letters && break; kill -0 $server || exit; sleep 0.2; done
"$1" topic describe letters && grep -q 'registry gateway disabled' log || exit
timeout 60 "$1" server --node-id=1 --data-dir=two --initial-members=1=127.0.0.1:9651 \
    --client-listen=127.0.0.1:9650 --peer-listen=127.0.0.1:9651 --http-listen=127.0.0.1:9652 \
    --registry-listen=127.0.0.1:8081 >second 2>&1 && exit 1
grep -q 'failed to listen on node.registry_listen' second
"#;

/// Returns a command that runs a script in a new network namespace.
pub fn isolated(script: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--user", "--map-root-user", "--net", "sh", "-c", script, "sh"]);
    command.arg(process::binary()).env_remove("KONTIKI_BOOTSTRAP");
    command
}

pub fn only_an_explicit_registry_port_in_use_prevents_startup() {
    let directory = ScratchDir::new("registry-port");
    let output = isolated(REGISTRY_PORT_IN_USE).current_dir(directory.path()).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&text));
}
