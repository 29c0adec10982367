//! Services know only the floor and the newest feature level. The older ones are private to the
//! state machines.

use std::path::Path;

use crate::Finding;
use crate::source::Source;

/// The file that defines the floor.
const LEVELS: &str = "node/state/src/level.rs";
/// The only directory that may define constants at or below the floor.
const LEGACY: &str = "node/state/src/legacy";
/// The directories that may write a level as a number. The simulation starts clusters at old ones.
const NUMBERS_ALLOWED: [&str; 2] = ["node/state", "simulation"];

/// A constant for a feature level.
struct Constant<'a> {
    path: &'a Path,
    line: usize,
    name: &'a str,
    level: u32,
    is_public: bool,
}

/// Finds the constants at or below the floor that are public, or outside the module `legacy`.
pub fn unconfined(sources: &[Source]) -> Vec<Finding> {
    let constants: Vec<Constant<'_>> = sources.iter().flat_map(constants).collect();
    let is_floor = |it: &&Constant<'_>| it.name == "FLOOR" && it.path == Path::new(LEVELS);
    let Some(floor) = constants.iter().find(is_floor) else {
        return vec![Finding::new(LEVELS, 1, "expected `const FLOOR: Self = Self(NUMBER);`")];
    };
    let mut findings = Vec::new();
    for Constant { path, line, name, level, is_public } in &constants {
        let is_old = *level <= floor.level && !["OLDEST", "FLOOR"].contains(name);
        if is_old && (*is_public || !path.starts_with(LEGACY)) {
            let message = format!(
                "`{name}` is at or below the floor: delete it, or make it `pub(crate)` in {LEGACY}"
            );
            findings.push(Finding::new(*path, *line, message));
        }
    }
    findings
}

/// Returns the constants in a file's `impl FeatureLevel` blocks.
fn constants(source: &Source) -> Vec<Constant<'_>> {
    let mut found = Vec::new();
    let mut block_end = 0;
    for (line, text) in source.non_test_lines() {
        let code = text.code.trim();
        if code == "impl FeatureLevel {" {
            block_end = source.end_of_item(line);
        } else if line < block_end
            && let Some((visibility, rest)) = code.split_once("const ")
            && let Some((name, value)) = rest.split_once(':')
            && let Some(level) = number_after(value, "Self(").or(number_after(value, "Level("))
        {
            let is_public = visibility.trim() == "pub";
            found.push(Constant { path: &source.path, line, name, level, is_public });
        }
    }
    found
}

/// Returns the first number that directly follows `prefix` in `code`.
fn number_after(code: &str, prefix: &str) -> Option<u32> {
    let mut rests = code.split(prefix).skip(1);
    rests.find_map(|rest| rest.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok())
}

/// Finds production code outside the state machines that writes a level as a number.
pub fn numbers(sources: &[Source]) -> Vec<Finding> {
    let is_checked = |it: &&Source| !NUMBERS_ALLOWED.iter().any(|path| it.path.starts_with(path));
    let mut findings = Vec::new();
    for source in sources.iter().filter(is_checked) {
        for (number, line) in source.non_test_lines() {
            if number_after(&line.code, "FeatureLevel(").is_some() {
                let message =
                    "use a constant of `FeatureLevel`: services never run below the floor";
                findings.push(Finding::new(&source.path, number, message));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(path: &str, constants: &[(&str, u32)]) -> Source {
        let line = |(start, level): &(&str, u32)| format!("    {start}: Self = Self({level});\n");
        let lines: Vec<String> = constants.iter().map(line).collect();
        let other = "impl Other {\n    pub const A: Self = Self(1);\n}\n";
        Source::parse(path.into(), &format!("impl FeatureLevel {{\n{}}}\n{other}", lines.concat()))
    }

    #[test]
    fn old_constants_must_be_private_to_the_legacy_module() {
        let legacy = "node/state/src/legacy/levels.rs";
        let current = [
            ("pub const OLDEST", 1),
            ("pub const FLOOR", 5),
            ("pub const NEW", 6),
            ("pub(crate) const MISPLACED", 5),
        ];
        let old = [("pub(crate) const PRIVATE", 5), ("pub const PUBLIC", 2)];
        let found = unconfined(&[block(LEVELS, &current), block(legacy, &old)]);
        let places = Vec::from_iter(found.iter().map(|it| (it.path.to_str().unwrap(), it.line)));
        assert_eq!(places, [(LEVELS, 5), (legacy, 3)]);
        assert_eq!(unconfined(&[]).len(), 1, "a missing floor must be reported");
    }

    #[test]
    fn only_state_machines_and_tests_write_a_level_as_a_number() {
        let count = |path: &str, text: &str| numbers(&[Source::parse(path.into(), text)]).len();
        assert_eq!(count("node/broker/src/a.rs", "level >= FeatureLevel(11)"), 1);
        assert_eq!(count("node/broker/src/a.rs", "FeatureLevel(request.level)"), 0);
        assert_eq!(count("node/broker/src/tests.rs", "FeatureLevel(11)"), 0);
        assert_eq!(count("node/state/src/a.rs", "FeatureLevel(11)"), 0);
    }
}
