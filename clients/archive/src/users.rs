//! Names the restored users of which a backup does not tell whether they are local.

use kontiki_client::v1::{ListUsersRequest, UserDescription, UserOrigin};
use kontiki_client::{Admin, Error};

/// Returns all users of the cluster, sorted by name.
pub async fn all(admin: &Admin) -> Result<Vec<UserDescription>, Error> {
    let mut users: Vec<UserDescription> = Vec::new();
    loop {
        let after = users.last().map(|last| last.name.clone()).unwrap_or_default();
        let page = admin.list_users(ListUsersRequest { after, limit: 0 }).await?;
        users.extend(page.users);
        if !page.more {
            return Ok(users);
        }
    }
}

/// Returns the lines to print after a restore or promotion. It has succeeded by then, so a failure
/// to list the users is left to `cluster health`, which also warns of them.
pub async fn in_doubt(admin: &Admin) -> Vec<String> {
    let users = all(admin).await.unwrap_or_default();
    let unknown = users.iter().filter(|user| user.origin() == UserOrigin::Unknown);
    let mut lines: Vec<String> = unknown.map(|user| commands(&user.name)).collect();
    if !lines.is_empty() {
        let heading = "warning: these users may have had a password, so tokens with their names \
                       cannot rely on their roles. Declare each one external if it logs in with a \
                       token, and otherwise local:";
        lines.insert(0, heading.to_owned());
    }
    lines
}

/// Returns the two commands that settle a user, quoted for a shell.
fn commands(name: &str) -> String {
    let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "._-@".contains(c));
    let word =
        if is_plain { name.to_owned() } else { format!("'{}'", name.replace('\'', r"'\''")) };
    let [local, external] = ["--local", "--external"].map(|flag| {
        if name.starts_with('-') { format!("{flag} -- {word}") } else { format!("{word} {flag}") }
    });
    format!("  {name}: `kontiki user alter {local}` or `kontiki user alter {external}`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_one_argument() {
        assert!(commands("ann").contains("`kontiki user alter ann --local`"));
        assert!(commands("o'hara; ls").contains(r"alter 'o'\''hara; ls' --external`"));
        assert!(commands("-x").contains("alter --local -- -x`"));
    }
}
