//! Handles group requests on the leader of a shard.

use std::sync::Arc;

use kontiki_shards::reading::{Answer, Reading};
use kontiki_shards::wire::Response;
use kontiki_shards::{Error, leads};
use kontiki_state::group::read;
use kontiki_storage::View;
use kontiki_storage::key::Space;

use crate::Groups;
use crate::question::{Question, Told, What};

impl Groups {
    /// Handles an encoded group request from this node or another one.
    ///
    /// # Errors
    /// This node does not lead the shard, or the group's coordinator rejects the request.
    pub async fn serve(
        self: &Arc<Self>,
        reading: &Reading<'_>,
        question: &[u8],
    ) -> Result<Answer, Error> {
        let Question { group, what } = Question::decode(question)?;
        let told = match what {
            What::List(limit) => {
                let look = |view: &dyn View, space: Space| {
                    read::groups(view, space, &group, limit as usize)
                };
                Told::Listed(reading.current(look).await?)
            }
            What::Committed(Some(partitions)) => {
                let look = |view: &dyn View, space: Space| {
                    read::committed(view, space, &group, &partitions)
                };
                let found = partitions.iter().copied().zip(reading.current(look).await?);
                Told::Committed(found.filter_map(|(at, one)| Some((at, one?))).collect())
            }
            What::Committed(None) => {
                let look = |view: &dyn View, space: Space| read::all_committed(view, space, &group);
                Told::Committed(reading.current(look).await?)
            }
            what @ (What::Ask(_) | What::Commit { .. } | What::Forget(_) | What::Delete) => {
                if !leads(reading.replica) {
                    let (shard, leader) = (reading.replica.id(), None);
                    return Err(Error::not_leader(&format!("shard {shard}"), leader));
                }
                self.ask_keeper(reading, group, what).await?
            }
        };
        Ok(Response::from(told).into())
    }
}
