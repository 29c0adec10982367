#!/bin/sh
# Tests that clones share build output by content, on a small workspace with the real scripts, and
# that scripts/check selects the dependents of a change.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export CARGO_TARGET_DIR="$work/target" ROCKSDB_COMPILE=1 CARGO_TERM_COLOR=never
unset KONTIKI_BUILD_BY_CONTENT

mkdir -p "$work/first/scripts" "$work/first/library/src" "$work/first/program/src"
cd "$work/first"
cp "$root/rust-toolchain.toml" .
for script in cargo check freshness jobs rustc; do cp "$root/scripts/$script" scripts; done
printf '[workspace]\nresolver = "3"\nmembers = ["library", "program"]\n' >Cargo.toml
printf '[profile.dev-opt]\ninherits = "dev"\nopt-level = "z"\ndebug-assertions = false\n' >>Cargo.toml
for name in library program; do
    printf '[package]\nname = "kontiki-%s"\nedition = "2024"\n' $name >$name/Cargo.toml
done
printf '[dependencies]\nkontiki-library.path = "../library"\n' >>program/Cargo.toml
echo 'pub const TEXT: &str = include_str!("../../some text");' >library/src/lib.rs
echo 'fn main() { print!("{}", kontiki_library::TEXT) }' >program/src/main.rs
echo one >"some text"

passed=0 failed=0
assert_equal() {
    if [ "$2" = "$3" ]; then
        passed=$((passed + 1))
    else
        echo "FAILED $1: expected \"$2\", got \"$3\""
        failed=$((failed + 1))
    fi
}
# expect NAME OUTPUT COMPILED_CRATES
expect() {
    output=$(scripts/cargo run 2>"$work/log") || cat "$work/log"
    assert_equal "$1" "$2, $3 compiled" "$output, $(grep -c Compiling "$work/log") compiled"
}

expect "the first build" one 2
touch library/src/lib.rs
expect "Cargo's own check in a single clone" one 2
touch library/src/lib.rs
export KONTIKI_BUILD_BY_CONTENT=1
expect "a single clone that builds by content" one 0
unset KONTIKI_BUILD_BY_CONTENT
cp -R "$work/first" "$work/second clone"
cd "$work/second clone"
expect "an identical clone" one 0
echo '// A comment.' >>program/src/main.rs
expect "a change in the last crate" one 1
echo two >"some text" && touch -d @0 "some text"
expect "a changed file with the same size and an old time" two 2
cd "$work/first"
expect "a clone that is older than the build output" one 2
touch library/src/lib.rs
expect "a new time alone" one 0

cat >"$work/edit" <<'END'
#!/bin/sh
"$@" || exit
[ "${CARGO_PKG_NAME:-}" != kontiki-library ] || echo four >"some text"
END
chmod +x "$work/edit"
echo three >"some text"
RUSTC_WRAPPER="$work/edit" scripts/cargo build --quiet
expect "an edit during compilation" four 2

echo five >"some text" && cargo build --quiet --profile dev-opt && echo four >"some text"
expect "a build without the wrapper in between" four 2

echo 'fn main() { print!(env!("CARGO_MANIFEST_DIR")) }' >program/src/main.rs
scripts/cargo build --quiet
cp -R "$work/first" "$work/third"
cd "$work/third"
expect "a program that contains its path" "$(pwd -P)/program" 1

echo 'fn main() { print!("{}", cfg!(all(mine, tokio_unstable))) }' >program/src/main.rs
assert_equal "the user's RUSTFLAGS" true "$(RUSTFLAGS='--cfg mine' scripts/cargo run 2>/dev/null)"

echo 'fn main() { print!("{}", cfg!(debug_assertions)) }' >program/src/main.rs
assert_equal "the default profile" false "$(scripts/cargo run --quiet -- --profile dev)"
assert_equal "a selected profile" true "$(scripts/cargo run --quiet --profile dev)"

git init --quiet && git add .
base=$(git write-tree)
selected() { scripts/check --list "$base" | sed -n 's/^testing: //p'; }
assert_equal "no change" "kontiki-tidy" "$(selected)"
echo >>library/src/lib.rs
assert_equal "a changed library" "kontiki-library kontiki-program kontiki-tidy" "$(selected)"

echo "cache: $passed passed, $failed failed"
[ $failed -eq 0 ]
