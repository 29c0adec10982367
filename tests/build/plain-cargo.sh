#!/bin/sh
# Tests that plain cargo works in a new clone after `make setup`, with a crate that links RocksDB.
set -eu
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The copies have new modification times, so only the dependencies of an earlier run are reused.
git ls-files -z --cached --others --exclude-standard |
    tar --create --null --ignore-failed-read --files-from - | tar --extract --touch --directory "$work"
cd "$work"
export CARGO_TARGET_DIR="${KONTIKI_CACHE:-$HOME/.cache/kontiki}/plain-cargo" CARGO_TERM_COLOR=never
unset ROCKSDB_LIB_DIR ROCKSDB_COMPILE
# If cargo starts to compile RocksDB itself, this makes it fail at once instead of taking half an hour.
export ROCKSDB_CXX_STD=not-precompiled

passed=0 failed=0
# check NAME COMMAND...
check() {
    name=$1 && shift
    if "$@"; then passed=$((passed + 1)); else echo "FAILED $name" && failed=$((failed + 1)); fi
}

make --no-print-directory setup
cargo test --locked -p kontiki-storage-rocks no_file_contains_a_key_or_a_value >log 2>&1 ||
    { echo "FAILED cargo test" && tail -n 25 log && exit 1; }
program=$(sed -n 's/^ *Running unittests src\/lib.rs (\(.*\))$/\1/p' log)

has_debug_information() {
    readelf --debug-dump=info --dwarf-depth=1 "$program" | grep -q 'DW_AT_name.*storage/rocks/src/lib.rs'
}
has_hardware_checksums() { nm "$program" | grep -qE 'crc32c_(sse42|arm64)'; }
check "the test runs" grep -q '^test result: ok. 1 passed' log
check "a debugger finds the source" has_debug_information
check "RocksDB has hardware checksums" has_hardware_checksums

echo "cargo: $passed passed, $failed failed"
[ $failed -eq 0 ]
