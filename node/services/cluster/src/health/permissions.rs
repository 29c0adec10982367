//! The notice about virtual host permissions that wait for whoever takes a name next.

use kontiki_state::catalog::{Catalog, Component, ParameterKey, host};

use super::problems::{Problem, ProblemKind, problem};

/// Maximum number of permissions that the notice names.
const NAMED_MAX: usize = 20;

/// Names the permissions without a user, except those that `kontiki apply` has granted in advance.
pub fn permissions_without_user(catalog: &Catalog) -> Option<Problem> {
    let parameters = catalog.parameters();
    let keys = parameters.of(Component::Permission, None).map(|row| &row.key);
    let unused = keys.filter(|key| catalog.access().user(&key.name).is_none());
    // An owner's record is stored under the title that the object has in a plan.
    let is_owned = |name: &String| {
        let title = format!("parameter permission {name}");
        parameters.get(&ParameterKey::new(Component::Owner, host::DEFAULT, &title)).is_some()
    };
    let names = unused.map(|key| format!("{:?} in {:?}", key.name, key.host));
    let mut names = Vec::from_iter(names.filter(|name| !is_owned(name)));
    names.first()?;
    if names.len() > NAMED_MAX {
        let others = names.drain(NAMED_MAX..).count();
        names.push(format!("and {others} more"));
    }
    let text = format!(
        "these virtual host permissions have no user, so any token or certificate with that name \
         gets them: {}",
        names.join(", ")
    );
    let advice = "delete each with `DELETE /api/permissions/VHOST/USER` in RabbitMQ's management \
                  API. To keep one, run `kontiki user create USER --no-password`";
    Some(problem(ProblemKind::PermissionsWithoutUser, text, advice))
}
