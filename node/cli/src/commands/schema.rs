//! `kontiki schema`: manages the schema registry.
//!
//! * `input`: schema files, and the arguments that describe them
//! * `register`: `schema register`, `schema check` and `schema lookup`
//! * `subjects`: `schema get`, `schema list`, `schema versions` and `schema delete`
//! * `config`: `schema config` and `schema mode`
//! * `converter`: `schema converter`
//! * `entry`: the lines of an export
//! * `export`, `import`: `schema export` and `schema import`

mod config;
mod converter;
mod entry;
mod export;
mod import;
pub(super) mod input;
mod register;
mod subjects;

use clap::Subcommand;

use super::{CommandError, Globals};

/// Subcommands of `kontiki schema`.
#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// Add a schema to a subject as its next version, unless the subject already has it
    #[command(disable_version_flag = true)]
    Register(register::RegisterArgs),
    /// Check whether a schema is compatible with a subject; if not, the exit status is 4
    #[command(disable_version_flag = true)]
    Check(register::CheckArgs),
    /// Find the version of a subject that has a schema
    Lookup(register::LookupArgs),
    /// Print a schema, by subject and version or by id
    #[command(disable_version_flag = true)]
    Get(subjects::GetArgs),
    /// List subjects
    List(subjects::ListArgs),
    /// List the versions of a subject
    Versions(subjects::VersionsArgs),
    /// Delete one version of a subject, or all of them
    #[command(disable_version_flag = true)]
    Delete(subjects::DeleteArgs),
    /// Show or change the compatibility level and normalization of a subject or of the registry
    Config(config::ConfigArgs),
    /// Show or change the mode of a subject or of the registry
    Mode(config::ModeArgs),
    /// Manage converters, which turn JSON messages of one version into another
    #[command(subcommand)]
    Converter(converter::ConverterCommand),
    /// Print all subjects as JSON lines for `schema import`
    ///
    /// The export has the versions, including soft-deleted ones, with their ids, labels, metadata
    /// and rule sets, and the converters, the settings of `schema config` and the id counter. It
    /// omits modes, subjects without versions, and subjects that you may not describe.
    Export,
    /// Add the subjects of an export, with the same ids and versions
    ///
    /// The registry is in the mode IMPORT until an import succeeds, so other clients cannot
    /// register new schemas. If an import stops early, repeat it. A registry that already has
    /// subjects keeps its settings, and the export's apply only to the imported subjects.
    Import(import::ImportArgs),
}

/// Runs a `kontiki schema` subcommand.
pub(super) async fn run(command: SchemaCommand, globals: &Globals) -> Result<(), CommandError> {
    let (admin, json) = (&globals.client()?.admin(), globals.is_json());
    match command {
        SchemaCommand::Register(args) => Box::pin(register::register(admin, args, json)).await,
        SchemaCommand::Check(args) => Box::pin(register::check(admin, args, json)).await,
        SchemaCommand::Lookup(args) => Box::pin(register::lookup(admin, args, json)).await,
        SchemaCommand::Get(args) => Box::pin(subjects::get(admin, args, json)).await,
        SchemaCommand::List(args) => Box::pin(subjects::list(admin, args, json)).await,
        SchemaCommand::Versions(args) => Box::pin(subjects::versions(admin, args, json)).await,
        SchemaCommand::Delete(args) => Box::pin(subjects::delete(admin, args, json)).await,
        SchemaCommand::Config(args) => Box::pin(config::config(admin, args, json)).await,
        SchemaCommand::Mode(args) => Box::pin(config::mode(admin, args, json)).await,
        SchemaCommand::Converter(command) => Box::pin(converter::run(admin, command, json)).await,
        SchemaCommand::Export => Box::pin(export::run(admin)).await,
        SchemaCommand::Import(args) => Box::pin(import::run(admin, args, json)).await,
    }
}
