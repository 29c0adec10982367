//! Checks that the pages' TypeScript types match the structs of the responses. The types are
//! committed, so that checking the pages does not require compiling the server.

use std::collections::BTreeMap;
use std::path::Path;

use ts_rs::{Config, TS, TypeVisitor};

use crate::list::{ScanPart, Top};

/// `make generate` sets this environment variable, and the test then updates the file.
const WRITE: &str = "KONTIKI_GENERATE";
const FILE: &str = "web/src/generated/responses.ts";
const FIRST_LINE: &str =
    "// Generated from the structs in src/views by `make generate`: do not edit.";

/// Visits the types that no other type contains. The types of their fields are found from there.
fn visit_responses(types: &mut Declarations) {
    types.visit::<super::ViewResponse<()>>();
    types.visit::<ScanPart<super::events::scan::Row>>();
    types.visit::<Top<super::queue::status::Consumer>>();
    types.visit::<super::access::Access<'static>>();
    types.visit::<super::access::roles::Row>();
    types.visit::<super::access::rules::AddedRule>();
    types.visit::<super::access::rules::DecisionView>();
    types.visit::<super::access::rules::Row<'static>>();
    types.visit::<super::access::users::Row<'static>>();
    types.visit::<super::access::users::UserView<'static>>();
    types.visit::<super::backups::Expiring>();
    types.visit::<super::connections::View>();
    types.visit::<super::events::store::Stores>();
    types.visit::<super::events::stream::State>();
    types.visit::<super::exchanges::graph::GraphView>();
    types.visit::<super::exchanges::path::PathView>();
    types.visit::<super::forms::Schema>();
    types.visit::<super::forms::layout::Field>();
    types.visit::<super::groups::detail::Group>();
    types.visit::<super::groups::list::Groups<'static>>();
    types.visit::<super::groups::reset::Change>();
    types.visit::<super::history::PeaksView>();
    types.visit::<super::history::SeriesView>();
    types.visit::<super::messages::ReportView<'static>>();
    types.visit::<super::overview::Overview>();
    types.visit::<super::queue::messages::Detail>();
    types.visit::<super::queue::messages::Group>();
    types.visit::<super::queue::status::Links>();
    types.visit::<super::queue::status::Queue<'static>>();
    types.visit::<super::schemas::DefinitionView<'static>>();
    types.visit::<super::schemas::SubjectRow>();
    types.visit::<super::schemas::SubjectView>();
    types.visit::<super::session::SessionView<'static>>();
    types.visit::<super::shards::Shards>();
    types.visit::<super::topic::describe::Consumers>();
    types.visit::<super::topic::describe::Partition>();
    types.visit::<super::topic::describe::Topic<'static>>();
    types.visit::<super::topic::records::RecordsPart>();
    types.visit::<super::topics::Row>();
    types.visit::<super::transactions::Unfinished>();
}

/// The declarations of the visited types.
struct Declarations {
    config: Config,
    by_name: BTreeMap<String, String>,
}

impl TypeVisitor for Declarations {
    fn visit<T: TS + 'static + ?Sized>(&mut self) {
        // Only derived types have a path. Others, such as `String` and `Vec`, need no declaration.
        if T::output_path().is_none() {
            return;
        }
        let name = T::ident(&self.config);
        let declaration =
            format!("{}export {}", T::docs().unwrap_or_default(), T::decl(&self.config));
        if let Some(other) = self.by_name.get(&name) {
            assert_eq!(*other, declaration, "two types are named {name}: use `ts(rename)`");
        }
        self.by_name.insert(name, declaration);
        T::visit_dependencies(self);
    }
}

fn generate() -> String {
    // `JSON.parse` returns no `bigint`. Integers that can exceed 2^53 are sent as strings.
    let config = Config::new().with_large_int("number");
    let mut types = Declarations { config, by_name: BTreeMap::new() };
    visit_responses(&mut types);
    let declarations: Vec<String> = types.by_name.into_values().collect();
    // ts-rs leaves a space at the end of the line before a field's comment.
    format!("{FIRST_LINE}\n\n{}\n", declarations.join("\n\n")).replace(" \n", "\n")
}

#[test]
fn the_typescript_types_match_the_responses() {
    let (path, code) = (Path::new(env!("CARGO_MANIFEST_DIR")).join(FILE), generate());
    if std::fs::read_to_string(&path).is_ok_and(|old| old == code) {
        return;
    }
    assert!(
        std::env::var_os(WRITE).is_some(),
        "{FILE} is out of date: run `make generate` and commit the result"
    );
    std::fs::write(path, code).expect("the file is writable");
}
