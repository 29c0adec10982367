//! Credentials for an address that is not loopback. It exists only in the test's network namespace.

use kontiki_it::scratch::ScratchDir;

use crate::default_ports::isolated;

/// Starts a server (`$1`) with logins but without TLS, which advertises that address.
const SCRIPT: &str = r#"
ip link set lo up && ip address add 192.0.2.1/32 dev lo || exit
echo admin:long-enough >administrators
"$1" server --insecure --node-id=1 --data-dir=data --initial-members=1=127.0.0.1:9641 \
    --set=cluster.founding_wait_ms=0 --set=access.enabled=true \
    --set=access.administrator_file=administrators \
    --client-listen=0.0.0.0:9640 --client-advertise=192.0.2.1:9640 >log 2>&1 & server=$!
trap 'kill $server; wait; cat log error' EXIT
export KONTIKI_USER=admin KONTIKI_PASSWORD=long-enough KONTIKI_PROFILES_FILE=profiles.toml
set -ex
kontiki=$1 remote=--bootstrap=192.0.2.1:9640
refused() { ! "$kontiki" topic list "$@" 2>error && grep -q KONTIKI_TLS=false error; }
"$1" topic create letters
# The client skips the advertised address, and the bootstrap address serves it.
echo a | "$1" produce letters
refused $remote --timeout=5min
test "$(grep -c retrying error)" = 0
# Another bootstrap node can still serve the client.
"$1" topic list $remote,127.0.0.1:9640
"$1" topic list $remote --allow-plain-text
export KONTIKI_TLS=false
"$1" topic list $remote
"$1" profile create mesh $remote --user=admin
refused --profile=mesh
"$1" profile alter mesh --allow-plain-text
"$1" topic list --profile=mesh
"#;

pub fn credentials_need_tls_beyond_loopback() {
    let directory = ScratchDir::new("plain-text");
    let output = isolated(SCRIPT).current_dir(directory.path()).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&text));
}
