//! Custom options that no file declares. The linker refuses them, but Confluent accepts them, so
//! they are removed before linking and kept as text for printing.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::DescriptorPool;
use prost_types::uninterpreted_option::NamePart;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto, UninterpretedOption};

use super::names::qualified;
use super::text::quoted;

/// Names and values as source text, by the full name of their element. The file's name is empty.
#[derive(Debug, Default)]
pub(super) struct Undeclared(BTreeMap<String, Vec<(String, String)>>);

/// Removes the undeclared options of an element that has a name.
macro_rules! extract {
    ($extractor:expr, $scope:expr, $element:expr) => {
        let name = $element.name.as_deref().unwrap_or_default();
        if let Some(options) = &mut $element.options {
            $extractor.options(qualified($scope, name), &mut options.uninterpreted_option);
        }
    };
}

impl Undeclared {
    /// Removes the undeclared options from `file`, whose imports are in `pool`.
    pub(super) fn extract(file: &mut FileDescriptorProto, pool: &DescriptorPool) -> Self {
        let mut declared: BTreeSet<String> =
            pool.all_extensions().map(|extension| extension.name().to_owned()).collect();
        declared.extend(file.extension.iter().map(|field| field.name().to_owned()));
        let mut pending: Vec<&DescriptorProto> = file.message_type.iter().collect();
        while let Some(message) = pending.pop() {
            declared.extend(message.extension.iter().map(|field| field.name().to_owned()));
            pending.extend(&message.nested_type);
        }
        let mut extractor = Extractor { declared, found: Self::default() };
        extractor.file(file);
        extractor.found
    }

    pub(super) fn of(&self, element: &str) -> &[(String, String)] {
        self.0.get(element).map(Vec::as_slice).unwrap_or_default()
    }

    /// The estimated memory.
    pub(super) fn bytes(&self) -> usize {
        let options = self.0.values().flatten();
        options
            .map(|(name, value)| 2 * size_of::<(String, String)>() + name.len() + value.len())
            .sum()
    }
}

struct Extractor {
    /// The simple names of all extensions. The linker decides whether one is in scope.
    declared: BTreeSet<String>,
    found: Undeclared,
}

impl Extractor {
    fn file(&mut self, file: &mut FileDescriptorProto) {
        let package = file.package().to_owned();
        if let Some(options) = &mut file.options {
            self.options(String::new(), &mut options.uninterpreted_option);
        }
        for message in &mut file.message_type {
            self.message(&package, message);
        }
        for body in &mut file.enum_type {
            self.enumeration(&package, body);
        }
        for field in &mut file.extension {
            extract!(self, &package, field);
        }
        for service in &mut file.service {
            extract!(self, &package, service);
            let scope = qualified(&package, service.name());
            for method in &mut service.method {
                extract!(self, &scope, method);
            }
        }
    }

    fn message(&mut self, outer: &str, message: &mut DescriptorProto) {
        extract!(self, outer, message);
        let scope = qualified(outer, message.name());
        for field in message.field.iter_mut().chain(&mut message.extension) {
            extract!(self, &scope, field);
        }
        for oneof in &mut message.oneof_decl {
            extract!(self, &scope, oneof);
        }
        for body in &mut message.enum_type {
            self.enumeration(&scope, body);
        }
        for inner in &mut message.nested_type {
            self.message(&scope, inner);
        }
    }

    fn enumeration(&mut self, outer: &str, body: &mut EnumDescriptorProto) {
        extract!(self, outer, body);
        let scope = qualified(outer, body.name());
        for value in &mut body.value {
            extract!(self, &scope, value);
        }
    }

    fn options(&mut self, element: String, options: &mut Vec<UninterpretedOption>) {
        let mut found = Vec::new();
        options.retain(|option| {
            let is_undeclared = option.name.first().is_some_and(|part| self.is_undeclared(part));
            if is_undeclared {
                found.push((name_text(option), value_text(option)));
            }
            !is_undeclared
        });
        if !found.is_empty() {
            self.found.0.insert(element, found);
        }
    }

    fn is_undeclared(&self, part: &NamePart) -> bool {
        let name = part.name_part.trim_start_matches('.');
        let simple = name.rsplit('.').next().unwrap_or(name);
        // Serializers encrypt fields by Confluent's tags, which the descriptor must not omit.
        part.is_extension && !name.starts_with("confluent.") && !self.declared.contains(simple)
    }
}

fn name_text(option: &UninterpretedOption) -> String {
    let parts = option.name.iter().map(|NamePart { name_part, is_extension }| {
        if *is_extension { format!("({name_part})") } else { name_part.clone() }
    });
    parts.collect::<Vec<_>>().join(".")
}

fn value_text(option: &UninterpretedOption) -> String {
    // The parser does not accept `-inf` here.
    let float = |number: f64| format!("{number:?}").replace("inf", "1e999");
    (option.identifier_value.clone())
        .or_else(|| option.positive_int_value.map(|number| number.to_string()))
        .or_else(|| option.negative_int_value.map(|number| number.to_string()))
        .or_else(|| option.double_value.map(float))
        .or_else(|| option.string_value.as_deref().map(quoted))
        .unwrap_or_else(|| format!("{{ {} }}", option.aggregate_value()))
}
