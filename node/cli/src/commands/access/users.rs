//! `kontiki user`: users, passwords and access keys.

use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::{Args, Subcommand};
use kontiki_archive::users::all as all_users;
use kontiki_client::{Admin, v1};
use serde_json::{Value, json};

use crate::commands::security::read_password;
use crate::commands::topic::print_result;
use crate::commands::{CommandError, Globals, bytes, output};

/// Subcommands of `kontiki user`.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user; by default a password is generated and shown once
    Create(CreateArgs),
    /// Change a user's password; by default a new one is generated and shown once
    Password {
        /// User name
        name: String,
        #[command(flatten)]
        password: PasswordArgs,
    },
    /// Change a user's roles, origin or quotas, or disable or enable the user
    Alter(AlterArgs),
    /// List users
    List,
    /// Delete a user and its allow rules; its deny rules are kept
    Delete {
        /// User name
        name: String,
    },
    /// Create an access key for an application; the secret is shown once
    CreateKey {
        /// User that the key authenticates as
        name: String,
    },
    /// Delete an access key
    DeleteKey {
        /// User that owns the key
        name: String,
        /// Access key id
        id: String,
    },
    /// Show the authenticated user and its roles
    Whoami,
}

/// Source of a new password.
#[derive(Debug, Args)]
pub struct PasswordArgs {
    /// Read the new password from the first line of this file (-: standard input)
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<PathBuf>,
}

/// Per-node quotas of a user.
#[derive(Debug, Args)]
pub struct QuotaArgs {
    /// Maximum concurrent connections per node (0: unlimited)
    #[arg(long, value_name = "NUMBER")]
    connections: Option<u32>,
    /// Maximum requests per second per node (0: unlimited)
    #[arg(long, value_name = "NUMBER")]
    requests_per_s: Option<u32>,
    /// Maximum bytes per second per node, in and out, such as 10MiB (0: unlimited)
    #[arg(long, value_name = "SIZE", value_parser = bytes::<u64>)]
    bytes_per_s: Option<u64>,
}

/// Arguments of `user create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// User name. For a token, use the name in it; for a client certificate, CN= and its common
    /// name
    name: String,
    /// Role to assign: administrator, writer, reader, or a custom role (repeatable)
    #[arg(long = "role", value_name = "ROLE")]
    roles: Vec<String>,
    /// Do not set a password: a token with this name logs in as the user, until it has an access
    /// key; only a certificate logs in as CN=NAME. A name with a colon never has a password
    #[arg(long, conflicts_with = "new_password_file")]
    no_password: bool,
    #[command(flatten)]
    password: PasswordArgs,
    #[command(flatten)]
    quota: QuotaArgs,
}

/// Arguments of `user alter`.
#[derive(Debug, Args)]
pub struct AlterArgs {
    /// User name
    name: String,
    /// Replace the user's roles with these (repeatable)
    #[arg(long = "role", value_name = "ROLE", conflicts_with = "no_roles")]
    roles: Vec<String>,
    /// Remove all roles from the user
    #[arg(long)]
    no_roles: bool,
    /// Disable the user, so that it can no longer authenticate
    #[arg(long, conflicts_with = "enable")]
    disable: bool,
    /// Enable a disabled user
    #[arg(long)]
    enable: bool,
    /// Withhold the user's roles, rules and permissions from tokens with its name. Setting a
    /// password does the same
    #[arg(long, conflicts_with = "external")]
    local: bool,
    /// Give them to tokens with its name. The user must not have a password
    #[arg(long)]
    external: bool,
    #[command(flatten)]
    quota: QuotaArgs,
}

impl QuotaArgs {
    /// Sets the quotas given on the command line and leaves the others unchanged.
    async fn apply(&self, admin: &Admin, name: &str) -> Result<(), CommandError> {
        let Self { connections, requests_per_s, bytes_per_s } = *self;
        if connections.is_none() && requests_per_s.is_none() && bytes_per_s.is_none() {
            return Ok(());
        }
        let mut request = v1::AlterUserLimitsRequest::default();
        (request.name, request.connections) = (name.to_owned(), connections);
        (request.requests_per_s, request.bytes_per_s) = (requests_per_s, bytes_per_s);
        Ok(admin.alter_user_limits(request).await.map(drop)?)
    }
}

impl PasswordArgs {
    /// Returns the password and whether it was generated.
    fn password(&self) -> Result<(String, bool), CommandError> {
        if let Some(path) = &self.new_password_file {
            return Ok((read_password(path)?, false));
        }
        Ok((URL_SAFE_NO_PAD.encode(kontiki_encryption::random::<18>()), true))
    }
}

pub(in crate::commands) async fn run(
    command: UserCommand,
    globals: &Globals,
) -> Result<(), CommandError> {
    let admin = globals.client()?.admin();
    let json = globals.is_json();
    match command {
        UserCommand::Create(args) => create(&admin, args, json).await,
        UserCommand::Password { name, password } => {
            let (password, is_generated) = password.password()?;
            let request = v1::AlterUserRequest {
                name: name.clone(),
                password: Some(password.clone()),
                ..Default::default()
            };
            admin.alter_user(request).await?;
            print_with_password(
                json,
                &format!("Changed the password of user {name}"),
                &name,
                is_generated,
                &password,
            )
        }
        UserCommand::Alter(args) => alter(&admin, args, json).await,
        UserCommand::List => list(&admin, json).await,
        UserCommand::Delete { name } => delete(&admin, name, json).await,
        UserCommand::CreateKey { name } => {
            let request = v1::CreateAccessKeyRequest { user: name.clone() };
            let v1::CreateAccessKeyResponse { id, secret } =
                admin.create_access_key(request).await?;
            if !json {
                output::line(&format!("access key: {id}"))?;
            }
            let text = format!("secret: {secret} (shown only once)");
            print_result(json, &text, || json!({ "user": name, "id": id, "secret": secret }))
        }
        UserCommand::DeleteKey { name, id } => {
            let request = v1::DeleteAccessKeyRequest { user: name.clone(), id: id.clone() };
            admin.delete_access_key(request).await?;
            let text = format!("Deleted access key {id}");
            print_result(json, &text, || json!({ "user": name, "id": id }))
        }
        UserCommand::Whoami => {
            let v1::WhoAmIResponse { name, roles } = admin.who_am_i(v1::WhoAmIRequest {}).await?;
            let text = match roles.as_slice() {
                [] => name.clone(),
                roles => format!("{name} (roles: {})", roles.join(", ")),
            };
            print_result(json, &text, || json!({ "user": name, "roles": roles }))
        }
    }
}

/// Prints `text`, followed by the password if it was generated.
fn print_with_password(
    json: bool,
    text: &str,
    name: &str,
    is_generated: bool,
    password: &str,
) -> Result<(), CommandError> {
    if !is_generated {
        return print_result(json, text, || json!({ "user": name }));
    }
    if !json {
        output::line(text)?;
    }
    let text = format!("password: {password} (shown only once)");
    print_result(json, &text, || json!({ "user": name, "password": password }))
}

async fn create(admin: &Admin, args: CreateArgs, json: bool) -> Result<(), CommandError> {
    let CreateArgs { name, roles, no_password, password, quota } = args;
    // A name with a colon cannot have a password, so do not generate one.
    let no_password = no_password || (name.contains(':') && password.new_password_file.is_none());
    let (password, is_generated) =
        if no_password { (String::new(), false) } else { password.password()? };
    let request = v1::CreateUserRequest {
        name: name.clone(),
        password: password.clone(),
        roles,
        quota: None,
    };
    admin.create_user(request).await?;
    if let Err(error) = quota.apply(admin, &name).await {
        // Undo the creation, so that the user does not exist without the requested quotas.
        admin.delete_user(v1::DeleteUserRequest { name }).await?;
        return Err(error);
    }
    print_with_password(json, &format!("Created user {name}"), &name, is_generated, &password)
}

async fn alter(admin: &Admin, args: AlterArgs, json: bool) -> Result<(), CommandError> {
    let AlterArgs { name, roles, no_roles, disable, enable, local, external, quota } = args;
    let mut origin = v1::SetUserOriginRequest::default();
    origin.name.clone_from(&name);
    origin.set_origin(if local { v1::UserOrigin::Local } else { v1::UserOrigin::External });
    let has_roles = no_roles || !roles.is_empty();
    let request = v1::AlterUserRequest {
        name: name.clone(),
        password: None,
        roles: has_roles.then_some(v1::RoleNames { names: roles }),
        disabled: (disable || enable).then_some(disable),
        quota: None,
    };
    // Set quotas first: a user who disables their own account or drops their own role could not set
    // them afterward.
    quota.apply(admin, &name).await?;
    // In this order, a token gets no role that it has neither before nor after the command.
    if local {
        admin.set_user_origin(origin.clone()).await?;
    }
    admin.alter_user(request).await?;
    if external {
        admin.set_user_origin(origin).await?;
    }
    print_result(json, &format!("Updated user {name}"), || json!({ "user": name }))
}

async fn delete(admin: &Admin, name: String, json: bool) -> Result<(), CommandError> {
    let request = v1::DeleteUserRequest { name: name.clone() };
    let feeds = admin.delete_user(request).await?.paused_feeds;
    if json {
        return output::json(&json!({ "user": name, "paused_feeds": feeds }));
    }
    output::line(&format!("Deleted user {name}"))?;
    feeds.iter().try_for_each(|feed| {
        output::line(&format!(
            "Paused feed {feed}: run `kontiki subscription set-owner {feed} USER`, or delete it"
        ))
    })
}

async fn list(admin: &Admin, json: bool) -> Result<(), CommandError> {
    let users = all_users(admin).await?;
    if json {
        let users: Vec<Value> = users.iter().map(user_json).collect();
        return output::json(&json!({ "users": users }));
    }
    let row = |user: &v1::UserDescription| {
        let authentication = match (user.disabled, user.has_password) {
            (true, _) => "locked out",
            (false, true) => "password",
            (false, false) => "-",
        };
        let keys = user.access_keys.iter().map(|key| key.id.as_str()).collect::<Vec<_>>();
        let (proof, origin) = (authentication.to_owned(), origin(user).unwrap_or("-").to_owned());
        vec![user.name.clone(), user.roles.join(","), proof, keys.join(","), origin]
    };
    output::table(
        &["NAME", "ROLES", "PROOF", "ACCESS KEYS", "ORIGIN"],
        &users.iter().map(row).collect::<Vec<_>>(),
    )
}

fn origin(user: &v1::UserDescription) -> Option<&'static str> {
    use v1::UserOrigin::{External, Local, Unknown};
    let names = [(Local, "local"), (External, "external"), (Unknown, "unknown")];
    names.into_iter().find(|(origin, _)| *origin == user.origin()).map(|(_, name)| name)
}

fn user_json(user: &v1::UserDescription) -> Value {
    let quota = user.quota.as_ref().map(|quota| {
        json!({
            "connections": quota.connections,
            "requests_per_s": quota.requests_per_s,
            "bytes_per_s": quota.bytes_per_s,
        })
    });
    json!({
        "user": user.name,
        "roles": user.roles,
        "has_password": user.has_password,
        "origin": origin(user),
        "access_keys": user.access_keys.iter().map(|key| key.id.as_str()).collect::<Vec<_>>(),
        "disabled": user.disabled,
        "quota": quota,
        "created_ms": user.created_ms,
    })
}
