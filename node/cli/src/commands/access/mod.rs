//! Users, roles and rules.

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
use super::topic::say;
use super::{CommandError, Globals};

/// What to do with roles.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// Creates a role; rules say what it permits, and `user alter --role` who has it
    Create {
        /// Its name
        role: String,
    },
    /// Lists roles; administrator, writer and reader are always there
    List,
    /// Deletes a role that no user has and no rule names
    Delete {
        /// The role
        role: String,
    },
}

pub(super) async fn role(command: RoleCommand, globals: &Globals) -> Result<(), CommandError> {
    let admin = globals.client()?.admin();
    let json = globals.is_json();
    match command {
        RoleCommand::Create { role } => {
            admin.create_role(v1::CreateRoleRequest { name: role.clone() }).await?;
            say(json, &format!("role {role} is there"), || json!({ "role": role }))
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
            say(json, &format!("role {role} is deleted"), || json!({ "role": role }))
        }
    }
}
