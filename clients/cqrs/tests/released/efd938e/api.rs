//! The additions of this release to `kontiki_cqrs`. Frozen: do not edit.

use kontiki_client::v1;
use kontiki_cqrs::*;

variants!(Error { IncompleteHistory, UnknownType(String), EventRemoved });
variant_fields!(Error, IncompleteHistory { stream: String, revision: u64 });

fn removed(it: &impl Projection, event: &v1::Event, view: &mut View<'_>) -> Result<(), Error> {
    it.project_removed(event, view)
}
