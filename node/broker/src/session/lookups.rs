//! Reading compacted topics by key.

use std::pin::pin;

use kontiki_access::{Client, Kind, Right};
use kontiki_base::Error;
use kontiki_lookups::{After, Get, KeyedRecord, List, Page};
use kontiki_shards::boxed;

use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Returns the newest record of each key; of only the first keys if they exceed `bytes_max`.
    ///
    /// # Errors
    /// The request is invalid, the topic has no lookups, or its index or the projector is behind.
    pub async fn get_records(&self, get: Get) -> Result<Vec<KeyedRecord>, Error> {
        let (verb, topic) = (Verb::GetRecords, get.topic.clone());
        let call = self.caller.start(verb, &topic)?;
        let call = call.ensure(self.check_after(verb, get.after.as_ref()))?;
        let permits = |client: &Client| client.allowed(Right::Read, Kind::Topic, &topic);
        let read = pin!(self.services.lookups.get(get));
        call.finish(self.while_permitted(permits, read).await)
    }

    /// Returns a page of the newest records in a range of keys.
    ///
    /// # Errors
    /// The request is invalid, the topic has no lookups, or its index or the projector is behind.
    #[boxed]
    pub async fn list_records(&self, list: List) -> Result<Page, Error> {
        let (verb, topic) = (Verb::ListRecords, list.topic.clone());
        let call = self.caller.start(verb, &topic)?;
        let call = call.ensure(self.check_after(verb, list.after.as_ref()))?;
        let permits = |client: &Client| client.allowed(Right::Read, Kind::Topic, &topic);
        let read = pin!(self.services.lookups.list(list));
        call.finish(self.while_permitted(permits, read).await)
    }

    /// Waiting for a projector reveals its offset, so it needs the rights to fetch that offset.
    fn check_after(&self, verb: Verb, after: Option<&After>) -> Result<(), Error> {
        let Some(after) = after else { return Ok(()) };
        self.caller.authorize_for(verb, Right::Describe, Kind::Group, &after.group)?;
        self.caller.authorize_for(verb, Right::Describe, Kind::Topic, after.topic())
    }
}
