//! The chart, the image and the Python package have the version of the binary. Kubernetes pulls an
//! image only if its tag is new.

use std::path::Path;

use crate::Finding;
use crate::repository::TextFile;

/// Files, each with the text that precedes the version in its line.
const DECLARATIONS: [(&str, &str); 4] = [
    ("helm/kontiki/Chart.yaml", "version: "),
    ("helm/kontiki/Chart.yaml", "appVersion: "),
    ("clients/python/pyproject.toml", "version = "),
    ("deploy/compose.yaml", "  image: kontiki:"),
];

/// Finds the declarations that are missing or differ from `version`.
pub fn mismatches(texts: &[TextFile], version: &str) -> Vec<Finding> {
    let check = |(path, prefix): (&str, &str)| {
        let file = texts.iter().find(|file| file.path == Path::new(path));
        let mut lines = file.map_or("", |file| file.text.as_str()).lines().zip(1..);
        let found = lines.find_map(|(line, number)| Some((line.strip_prefix(prefix)?, number)));
        let (value, number) = found.unwrap_or(("", 1));
        let message = format!("expected `{prefix}{version}`, the version in Cargo.toml");
        (value.trim_matches('"') != version).then(|| Finding::new(path, number, message))
    };
    DECLARATIONS.into_iter().filter_map(check).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_and_missing_versions_are_found() {
        let file = |path: &str, text: &str| TextFile { path: path.into(), text: text.to_owned() };
        let texts = [
            file("helm/kontiki/Chart.yaml", "version: 2.0.0\nappVersion: 1.0.0"),
            file("clients/python/pyproject.toml", "version = \"2.0.0\""),
        ];
        let found = mismatches(&texts, "2.0.0");
        let places = Vec::from_iter(found.iter().map(|it| (it.path.to_str().unwrap(), it.line)));
        assert_eq!(places, [("helm/kontiki/Chart.yaml", 2), ("deploy/compose.yaml", 1)]);
    }
}
