//! Users, their passwords and their access keys.

use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::{Args, Subcommand};
use kontiki_client::{Admin, v1};
use rustix::rand::{GetRandomFlags, getrandom};
use serde_json::{Value, json};

use crate::commands::security::password_in;
use crate::commands::topic::say;
use crate::commands::{CommandError, Globals, bytes, output};

/// What to do with users.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Creates a user; without a password file, a password is made up and shown once
    Create(CreateArgs),
    /// Gives a user another password, which is made up and shown once unless a file has it
    Password {
        /// The user
        name: String,
        #[command(flatten)]
        password: PasswordArgs,
    },
    /// Changes roles and limits of a user, locks them out or lets them in again
    Alter(AlterArgs),
    /// Lists users
    List,
    /// Deletes a user; rules that name them stay
    Delete {
        /// The user
        name: String,
    },
    /// Makes an access key for a program, and shows its secret once
    CreateKey {
        /// The user who the program is
        name: String,
    },
    /// Deletes an access key
    DeleteKey {
        /// The user
        name: String,
        /// The id of the key
        id: String,
    },
    /// Shows who the cluster takes you for
    Whoami,
}

/// Where a new password is.
#[derive(Debug, Args)]
pub struct PasswordArgs {
    /// A file whose first line is the new password; - is the standard input
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<PathBuf>,
}

/// Limits of a user on each node.
#[derive(Debug, Args)]
pub struct QuotaArgs {
    /// Connections to each node at a time; 0 is any number
    #[arg(long, value_name = "NUMBER")]
    connections: Option<u32>,
    /// Requests to each node in a second; 0 is any number
    #[arg(long, value_name = "NUMBER")]
    requests_per_s: Option<u32>,
    /// Bytes of each node in a second, in and out, such as 10MiB; 0 is any number
    #[arg(long, value_name = "SIZE", value_parser = bytes::<u64>)]
    bytes_per_s: Option<u64>,
}

/// A new user.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Their name: for a client certificate, its common name; for a token, what it says
    name: String,
    /// A role: administrator, writer, reader, or one of your own; may be repeated
    #[arg(long = "role", value_name = "ROLE")]
    roles: Vec<String>,
    /// They have a certificate, a token or an access key, and no password
    #[arg(long, conflicts_with = "new_password_file")]
    no_password: bool,
    #[command(flatten)]
    password: PasswordArgs,
    #[command(flatten)]
    quota: QuotaArgs,
}

/// What is to change of a user.
#[derive(Debug, Args)]
pub struct AlterArgs {
    /// The user
    name: String,
    /// All roles that they are to have, instead of those that they have; may be repeated
    #[arg(long = "role", value_name = "ROLE", conflicts_with = "no_roles")]
    roles: Vec<String>,
    /// Take all roles from them
    #[arg(long)]
    no_roles: bool,
    /// Let nobody in under this name
    #[arg(long, conflicts_with = "enable")]
    disable: bool,
    /// Let them in again
    #[arg(long)]
    enable: bool,
    #[command(flatten)]
    quota: QuotaArgs,
}

impl QuotaArgs {
    /// Sets the limits that were given, and keeps the others.
    async fn apply(&self, admin: &Admin, name: &str) -> Result<(), CommandError> {
        let Self { connections, requests_per_s, bytes_per_s } = *self;
        if connections.is_none() && requests_per_s.is_none() && bytes_per_s.is_none() {
            return Ok(());
        }
        let mut request = v1::AlterUserLimitsRequest::default();
        (request.name, request.connections) = (name.to_owned(), connections);
        (request.requests_per_s, request.bytes_per_s) = (requests_per_s, bytes_per_s);
        match admin.alter_user_limits(request).await {
            // No error number: the node is of a release that lacks the call.
            Err(error) if error.kind == v1::ErrorKind::Invalid && error.code == 0 => {}
            done => return Ok(done.map(drop)?),
        }
        let user = all_users(admin).await?.into_iter().find(|user| user.name == name);
        let own = user.and_then(|user| user.quota).unwrap_or_default();
        let quota = Some(v1::Quota {
            connections: connections.unwrap_or(own.connections),
            requests_per_s: requests_per_s.unwrap_or(own.requests_per_s),
            bytes_per_s: bytes_per_s.unwrap_or(own.bytes_per_s),
        });
        let request = v1::AlterUserRequest { name: name.to_owned(), quota, ..Default::default() };
        Ok(admin.alter_user(request).await.map(drop)?)
    }
}

impl PasswordArgs {
    /// The password, and whether it has to be shown.
    fn password(&self) -> Result<(String, bool), CommandError> {
        if let Some(path) = &self.new_password_file {
            return Ok((password_in(path)?, false));
        }
        let mut random = [0; 18];
        let got = getrandom(&mut random[..], GetRandomFlags::empty());
        if got != Ok(random.len()) {
            return Err(CommandError::fault("the system has no random bytes"));
        }
        Ok((URL_SAFE_NO_PAD.encode(random), true))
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
            let (password, made_up) = password.password()?;
            let request = v1::AlterUserRequest {
                name: name.clone(),
                password: Some(password.clone()),
                ..Default::default()
            };
            admin.alter_user(request).await?;
            tell(json, &format!("user {name} has another password"), &name, made_up, &password)
        }
        UserCommand::Alter(args) => alter(&admin, args, json).await,
        UserCommand::List => list(&admin, json).await,
        UserCommand::Delete { name } => {
            admin.delete_user(v1::DeleteUserRequest { name: name.clone() }).await?;
            say(json, &format!("user {name} is deleted"), || json!({ "user": name }))
        }
        UserCommand::CreateKey { name } => {
            let request = v1::CreateAccessKeyRequest { user: name.clone() };
            let v1::CreateAccessKeyResponse { id, secret } =
                admin.create_access_key(request).await?;
            if !json {
                output::line(&format!("access key: {id}"))?;
            }
            let text = format!("secret: {secret} (it is not shown again)");
            say(json, &text, || json!({ "user": name, "id": id, "secret": secret }))
        }
        UserCommand::DeleteKey { name, id } => {
            let request = v1::DeleteAccessKeyRequest { user: name.clone(), id: id.clone() };
            admin.delete_access_key(request).await?;
            let text = format!("access key {id} is deleted");
            say(json, &text, || json!({ "user": name, "id": id }))
        }
        UserCommand::Whoami => {
            let v1::WhoAmIResponse { name, roles } = admin.who_am_i(v1::WhoAmIRequest {}).await?;
            let text = match roles.as_slice() {
                [] => name.clone(),
                roles => format!("{name}, with the roles {}", roles.join(", ")),
            };
            say(json, &text, || json!({ "user": name, "roles": roles }))
        }
    }
}

/// What was done, with a password that was made up.
fn tell(
    json: bool,
    text: &str,
    name: &str,
    made_up: bool,
    password: &str,
) -> Result<(), CommandError> {
    if !made_up {
        return say(json, text, || json!({ "user": name }));
    }
    if !json {
        output::line(text)?;
    }
    let text = format!("password: {password} (it is not shown again)");
    say(json, &text, || json!({ "user": name, "password": password }))
}

async fn create(admin: &Admin, args: CreateArgs, json: bool) -> Result<(), CommandError> {
    let CreateArgs { name, roles, no_password, password, quota } = args;
    let (password, made_up) =
        if no_password { (String::new(), false) } else { password.password()? };
    let request = v1::CreateUserRequest {
        name: name.clone(),
        password: password.clone(),
        roles,
        quota: None,
    };
    admin.create_user(request).await?;
    if let Err(error) = quota.apply(admin, &name).await {
        // The user must not exist without the requested limits.
        admin.delete_user(v1::DeleteUserRequest { name }).await?;
        return Err(error);
    }
    tell(json, &format!("user {name} is there"), &name, made_up, &password)
}

async fn alter(admin: &Admin, args: AlterArgs, json: bool) -> Result<(), CommandError> {
    let AlterArgs { name, roles, no_roles, disable, enable, quota } = args;
    let has_roles = no_roles || !roles.is_empty();
    let request = v1::AlterUserRequest {
        name: name.clone(),
        password: None,
        roles: has_roles.then_some(v1::RoleNames { names: roles }),
        disabled: (disable || enable).then_some(disable),
        quota: None,
    };
    // Limits first: callers who lock themselves or give up a role can change nothing afterwards.
    quota.apply(admin, &name).await?;
    admin.alter_user(request).await?;
    say(json, &format!("user {name} is changed"), || json!({ "user": name }))
}

async fn all_users(admin: &Admin) -> Result<Vec<v1::UserDescription>, CommandError> {
    let mut users: Vec<v1::UserDescription> = Vec::new();
    let mut after = String::new();
    loop {
        let page = admin.list_users(v1::ListUsersRequest { after, limit: 0 }).await?;
        users.extend(page.users);
        match users.last() {
            Some(last) if page.more => after = last.name.clone(),
            Some(_) | None => return Ok(users),
        }
    }
}

async fn list(admin: &Admin, json: bool) -> Result<(), CommandError> {
    let users = all_users(admin).await?;
    if json {
        let users: Vec<Value> = users.iter().map(document).collect();
        return output::json(&json!({ "users": users }));
    }
    let row = |user: &v1::UserDescription| {
        let proof = match (user.disabled, user.has_password) {
            (true, _) => "locked out",
            (false, true) => "password",
            (false, false) => "-",
        };
        let keys = user.access_keys.iter().map(|key| key.id.as_str()).collect::<Vec<_>>();
        vec![user.name.clone(), user.roles.join(","), proof.to_owned(), keys.join(",")]
    };
    output::table(
        &["NAME", "ROLES", "PROOF", "ACCESS KEYS"],
        &users.iter().map(row).collect::<Vec<_>>(),
    )
}

fn document(user: &v1::UserDescription) -> Value {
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
        "access_keys": user.access_keys.iter().map(|key| key.id.as_str()).collect::<Vec<_>>(),
        "disabled": user.disabled,
        "quota": quota,
        "created_ms": user.created_ms,
    })
}
