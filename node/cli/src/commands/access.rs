//! The `user`, `role` and `rule` commands.

mod rules;
mod users;

use clap::Subcommand;
use kontiki_client::v1;
use serde_json::json;

pub use self::rules::RuleCommand;
pub(super) use self::rules::run as rule;
pub use self::users::UserCommand;
pub(super) use self::users::run as user;
use super::output;
use super::topic::print_result;
use super::{CommandError, Globals};

/// Subcommands of `kontiki role`.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// Create a role; grant permissions with `rule allow` and assign it with `user alter --role`
    Create {
        /// Role name
        role: String,
    },
    /// List roles, including the built-in roles administrator, writer and reader
    List,
    /// Delete a role; fails if a user or rule refers to it
    Delete {
        /// Role name
        role: String,
    },
}

pub(super) async fn role(command: RoleCommand, globals: &Globals) -> Result<(), CommandError> {
    let admin = globals.client()?.admin();
    let json = globals.is_json();
    match command {
        RoleCommand::Create { role } => {
            admin.create_role(v1::CreateRoleRequest { name: role.clone() }).await?;
            print_result(json, &format!("Created role {role}"), || json!({ "role": role }))
        }
        RoleCommand::List => {
            let names = admin.list_roles(v1::ListRolesRequest {}).await?.names;
            if json {
                return output::json(&json!({ "roles": names }));
            }
            names.iter().try_for_each(|name| output::line(name))
        }
        RoleCommand::Delete { role } => {
            admin.delete_role(v1::DeleteRoleRequest { name: role.clone() }).await?;
            print_result(json, &format!("Deleted role {role}"), || json!({ "role": role }))
        }
    }
}
