//! Declarative administration: exports the definitions of a cluster's objects, and makes a cluster
//! match them. The command line reads and writes the file.
//!
//! Each kind of object translates its difference from the catalog into steps. A step is a call on
//! the session, paired with the catalog command that the call proposes. [`plan`] runs the commands
//! on a copy of the catalog, so the state machine validates them. [`apply`] makes the calls, which
//! are authorized and audited like any other.
//!
//! * `handler`: the gRPC calls, including the one that declares a mirror with Kafka's configs
//! * `definition`: an object of any kind; `kinds`: one module for each; `texts`: maps of settings
//! * `edit`: the steps for one object; `planner`: those for all; `data_loss`: their risks
//! * `ownership`: the owners of objects; `pruning`: those a file omits; `contents`: their sizes
//! * `opened`: the existing objects on which a plan adds rights

// The broker's futures are deeply nested.
#![recursion_limit = "256"]

mod contents;
mod data_loss;
mod definition;
mod edit;
mod handler;
mod kinds;
mod opened;
mod ownership;
mod planner;
mod pruning;
mod texts;

#[cfg(test)]
mod tests;

use futures_util::future::BoxFuture;
use kontiki_broker::{Error, Kind, Session};
use kontiki_state::catalog::Catalog;
use kontiki_storage::blocking;

pub use self::definition::{Definition, KINDS, Scope};
use self::edit::Edit;
pub use self::edit::Report;
pub use self::handler::Handler;
pub use self::ownership::Owner;
pub use self::ownership::lookup::Owned;
pub use self::planner::{Change, DEFINITIONS_MAX, Note, Plan, Problem, bytes_max};

/// Returns the definitions of the objects in `scope`.
///
/// # Errors
/// The client is not an administrator, the scope is invalid, or the catalog is unavailable.
pub fn export<'a>(
    session: &'a Session,
    scope: &'a Scope,
) -> BoxFuture<'a, Result<Vec<Definition>, Error>> {
    Box::pin(async move {
        let catalog = copy(session).await?;
        Error::check_restored(&catalog)?;
        scope.check()?;
        let mut all = blocking::run(|| Definition::all(&catalog));
        all.retain(|one| scope.contains(one));
        Ok(all)
    })
}

/// Returns the changes that make the cluster match `definitions`, which are JSON texts, or else
/// their problems. One text may name their [`Owner`], which rules, bindings, permissions and
/// `prune` require. Of the owner's objects without a definition, those three kinds and all in
/// `prune` are deleted.
pub fn plan<'a>(
    session: &'a Session,
    definitions: &'a [String],
    prune: Option<&'a Scope>,
) -> BoxFuture<'a, Result<Result<Plan, Vec<Problem>>, Error>> {
    Box::pin(async move {
        let mut catalog = copy(session).await?;
        let mut plan =
            blocking::run(move || planner::run(session, &mut catalog, definitions, prune))?;
        if let Ok(Plan { changes, .. }) = &mut plan {
            contents::describe(session, changes).await;
        }
        Ok(plan)
    })
}

/// Makes one object match its definition, or deletes it. Repeating the call changes nothing.
///
/// # Errors
/// As [`export`]; or the change is refused, or can drop data although that is not allowed.
pub fn apply<'a>(
    session: &'a Session,
    definition: &'a str,
    is_deletion: bool,
    allows_data_loss: bool,
) -> BoxFuture<'a, Result<(), Error>> {
    Box::pin(run_edit(session, definition, is_deletion, allows_data_loss))
}

async fn run_edit(
    session: &Session,
    definition: &str,
    is_deletion: bool,
    allows_data_loss: bool,
) -> Result<(), Error> {
    let edit = current_edit(session, definition, is_deletion).await?;
    if let Some(loss) = edit.report.data_loss.first().filter(|_| !allows_data_loss) {
        let refusal = edit::invalid(format!("the change can drop data ({loss}): plan it again"));
        return Err(Error { kind: Kind::Conflict, ..refusal.error });
    }
    // A client that disconnects must not leave a replaced binding deleted.
    let done = tokio::spawn(edit.run(session.clone())).await;
    let Err(error) = done.map_err(|_| Error::outcome_unknown("the definition"))? else {
        return Ok(());
    };
    // Another client, or an earlier attempt of this one, may have made the same change.
    let is_done = matches!(error.kind, Kind::Exists | Kind::NotFound)
        && current_edit(session, definition, is_deletion).await?.is_empty();
    if is_done { Ok(()) } else { Err(error) }
}

async fn current_edit(session: &Session, json: &str, is_deletion: bool) -> Result<Edit, Error> {
    // A denial takes precedence over an invalid definition.
    let parsed = ownership::from_json(json);
    let is_slow = matches!(parsed, Ok((Some(Definition::Schema(_) | Definition::Parameter(_)), _)));
    let edit = move |catalog: &Catalog| {
        let (definition, owner) = parsed?;
        let definition = definition.ok_or_else(|| edit::invalid("invalid definition: no kind"))?;
        let steps = if is_deletion { ownership::deletion } else { ownership::edit };
        steps(&definition, owner.as_ref(), catalog)
    };
    let edit = if is_slow {
        // Schemas and patterns must not be compiled under the catalog's lock.
        let catalog = copy(session).await?;
        blocking::run(|| edit(&catalog))
    } else {
        Box::pin(session.read_definitions(edit)).await?
    };
    edit.map_err(|refusal| refusal.error)
}

async fn copy(session: &Session) -> Result<Box<Catalog>, Error> {
    Box::pin(session.read_definitions(|catalog| Box::new(catalog.clone()))).await
}
