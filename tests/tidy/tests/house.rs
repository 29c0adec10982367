//! Runs the repository checks on this repository.

use std::sync::LazyLock;

use kontiki_tidy::repository::Repository;
use kontiki_tidy::{
    client, code, contract, cycles, dependencies, errors, levels, links, options, released, report,
    size, style, versions,
};

/// Shared by the tests, because parsing takes longer than most checks.
static REPOSITORY: LazyLock<Repository> = LazyLock::new(Repository::read);

#[test]
fn files_and_lines_are_within_the_length_limits() {
    report(style::long_files(&REPOSITORY.sources));
    report(style::long_lines(&REPOSITORY.sources));
}

#[test]
fn functions_and_import_cycles_are_within_the_size_limits() {
    report(size::long_functions(&REPOSITORY.sources));
    report(cycles::large(&REPOSITORY.sources));
}

#[test]
fn modules_have_a_header_and_a_specific_name() {
    report(style::missing_headers(&REPOSITORY.sources));
    report(style::generic_names(&REPOSITORY.sources));
    report(style::other_layouts(&REPOSITORY.sources));
}

#[test]
fn doc_comments_name_their_subject() {
    report(style::vague_doc_comments(&REPOSITORY.sources));
}

#[test]
fn no_file_contains_a_forbidden_word() {
    report(style::forbidden_words(&REPOSITORY.texts));
}

#[test]
fn non_test_code_contains_no_banned_fragments() {
    report(code::banned(&REPOSITORY.sources));
}

#[test]
fn one_check_asks_for_a_higher_feature_level() {
    report(code::level_advice(&REPOSITORY.sources));
}

#[test]
fn old_feature_levels_are_private_to_the_state_machines() {
    report(levels::unconfined(&REPOSITORY.sources));
    report(levels::numbers(&REPOSITORY.sources));
}

#[test]
fn every_option_is_documented() {
    report(options::undocumented(&REPOSITORY.sources));
}

#[test]
fn every_error_code_is_documented() {
    report(errors::undocumented(&REPOSITORY));
}

#[test]
fn documentation_links_resolve() {
    report(links::broken(&REPOSITORY));
}

#[test]
fn crates_have_only_allowed_dependencies() {
    let manifests: Vec<_> = REPOSITORY.named("Cargo.toml").collect();
    report(dependencies::violations(&manifests));
}

#[test]
fn all_packages_have_the_version_of_the_workspace() {
    report(versions::mismatches(&REPOSITORY.texts, env!("CARGO_PKG_VERSION")));
}

#[test]
fn new_types_of_the_client_are_non_exhaustive() {
    let released = include_str!("../../../clients/rust/tests/released/af276c0a/types.rs");
    report(client::exhaustive_types(&REPOSITORY.sources, released));
}

#[test]
fn the_contract_only_grows() {
    let current = contract::lines(kontiki_proto::DESCRIPTORS, "kontiki.v1");
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/contract/kontiki.v1.txt");
    let frozen = std::fs::read_to_string(path).expect("the frozen contract exists");
    let frozen: Vec<&str> = frozen.lines().collect();
    let (removed, added) = contract::compare(&frozen, &current);
    assert!(
        removed.is_empty(),
        "removed or changed lines of {path} that clients depend on; if no release has them, delete \
         them from that file:\n{}",
        removed.join("\n")
    );
    // This follows the check above, so that `make generate` can only add lines.
    if std::env::var_os("KONTIKI_GENERATE").is_some() {
        std::fs::write(path, current.join("\n") + "\n").expect("the contract file is writable");
        return;
    }
    assert!(
        added.is_empty(),
        "new contract lines; if they are intended, run `make generate` and commit {path}:\n{}",
        added.join("\n")
    );
}

#[test]
fn the_released_contract_metrics_and_alerts_still_exist() {
    let mut current = contract::lines(kontiki_proto::DESCRIPTORS, "kontiki.v1");
    current.extend(released::monitoring_names(
        include_str!("../../../docs/reference/metrics.md"),
        include_str!("../../../deploy/prometheus/rules/kontiki.yml"),
    ));
    for frozen in [
        include_str!("../released/af276c0a/kontiki.v1.txt"),
        include_str!("../released/af276c0a/monitoring.txt"),
    ] {
        let (removed, _) = contract::compare(&frozen.lines().collect::<Vec<_>>(), &current);
        assert!(removed.is_empty(), "released, but now removed or changed: {removed:#?}");
    }
}
