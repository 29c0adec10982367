#!/bin/sh
# Tests RocksDB's library with GNU ld, which is Rust's linker on ARM, and the scripts that check a
# machine before a build.
set -eu
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

passed=0 failed=0
# expect NAME PATTERN OUTPUT
expect() {
    # shellcheck disable=SC2254 # The pattern has wildcards.
    case $3 in
    $2) passed=$((passed + 1)) ;;
    *) echo "FAILED $1: expected \"$2\", got \"$3\"" && failed=$((failed + 1)) ;;
    esac
}

c++ -std=c++17 -fuse-ld=bfd -o "$work/rocksdb" tests/build/rocksdb.cc -L"$(scripts/rocksdb build dev)" -lrocksdb
support="Not supported"
! grep -qwE 'pclmulqdq|crc32' /proc/cpuinfo || support=Supported
expect "RocksDB's checksums" "$support on *" "$("$work/rocksdb")"

# A machine with Rust but without compilers, whose apt-get only creates them.
mkdir "$work/bin"
for program in awk cat chmod dirname env grep ls sh uname; do ln -s "$(command -v $program)" "$work/bin"; done
mock() { rm -f "$work/bin/$1" && printf '#!/bin/sh\n%s\n' "$2" >"$work/bin/$1" && chmod +x "$work/bin/$1"; }
prepare() { PATH="$work/bin" LIBCLANG_PATH=/ scripts/prepare release </dev/null 2>&1 || echo "status $?"; }
mock cargo : && mock clang : && mock id 'echo 1000'
expect "another distribution" "*install the following*C++20 compiler, such as GCC?status 1" "$(prepare)"
mock apt-get "echo progress; for it in cc c++ ar; do : >'$work/bin/'\$it; chmod +x '$work/bin/'\$it; done"
expect "no sudo" "*run as root: apt-get install g++ libc6-dev?status 1" "$(prepare)"
mock sudo 'exit 1'
expect "no right to use sudo" "*run as root: apt-get install g++ libc6-dev?status 1" "$(prepare)"
mock sudo '[ "$1" = -n ] || exec "$@"'
expect "sudo" "*running as root: apt-get install *g++ libc6-dev?progress" "$(prepare)"
expect "nothing is missing" "" "$(prepare)"

mock nproc 'echo 64'
mock cat 'echo 8589934592'
expect "jobs within 8 GiB" "[123]" "$(PATH="$work/bin" CARGO_BUILD_JOBS='' scripts/jobs)"
expect "the user's jobs" 9 "$(CARGO_BUILD_JOBS=9 scripts/jobs)"

echo "tools: $passed passed, $failed failed"
[ $failed -eq 0 ]
