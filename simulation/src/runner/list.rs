//! The `list` command.

use std::fmt::Write as _;

use super::names::{self, NamedItem};

/// Returns the list of profiles, fault kinds, checks and mutants as text.
pub fn list() -> String {
    let mut text = String::new();
    let with_script = |name| NamedItem { name, description: names::profile_of(name) };
    let mutants = names::mutants().into_iter().map(with_script).collect();
    let tables: [(&str, Vec<NamedItem>); 4] = [
        ("Profiles (--profile)", names::profiles()),
        ("Fault kinds", names::fault_kinds()),
        ("Checks and their invariants", names::checks()),
        ("Mutants: deliberate bugs (--mutant) and their scripts (--profile)", mutants),
    ];
    for (title, rows) in tables {
        let width = rows.iter().map(|row| row.name.len()).max().unwrap_or_default();
        let _ = writeln!(text, "{title}");
        for NamedItem { name, description } in rows {
            let line = format!("  {name:width$}  {description}");
            let _ = writeln!(text, "{}", line.trim_end());
        }
        text.push('\n');
    }
    text.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_profiles_and_mutants_are_listed() {
        let text = list();
        for name in names::profiles().iter().map(|profile| profile.name).chain(names::mutants()) {
            assert!(text.contains(&format!("\n  {name}")), "{name} is not in\n{text}");
        }
    }
}
