//! A schema that another schema refers to.

/// One of a schema's transitive references. In a list, each follows those that it needs.
#[derive(Debug, Clone, Copy)]
pub struct Dependency<'a> {
    /// The name that the referring schema uses: an Avro type name, a `$ref` or an import path.
    pub name: &'a str,
    /// The text of the schema, in the format of the referring schema.
    pub text: &'a str,
}
