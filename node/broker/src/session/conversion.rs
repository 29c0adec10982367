//! Converts, decodes and encodes values for clients that have no schema library.

use kontiki_access::{ADMINISTRATOR, Kind, Right};
use kontiki_base::{Error, NameFilter, ScanFilter};
use kontiki_schemas::Selector;
use kontiki_schemas::reading::{Target, ValueReader};
use kontiki_schemas::writing::{DestinationSchema, Part};
use kontiki_shards::boxed;
use kontiki_state::filter::FilterText;
use kontiki_state::queue::RedriveUser;

use super::caller::Caller;
use crate::counters::Verb;
use crate::session::Session;

impl Session {
    /// Returns a reader that decodes the formats of the subjects that the client may read, and
    /// converts values to `target`. Its results have at most `bytes_max` bytes.
    ///
    /// # Errors
    /// The target's subject does not exist, or the client may not read it.
    #[boxed]
    pub async fn value_reader(
        &self,
        target: Option<Target>,
        bytes_max: usize,
    ) -> Result<ValueReader, Error> {
        if let Some(target) = &target {
            // Converters survive a soft deletion.
            self.get_schema_version(&target.subject, Selector::Latest, true).await?;
        }
        Ok(ValueReader::new(&self.services.schemas, target, self.readable_subjects(), bytes_max))
    }

    pub(super) fn readable_subjects(&self) -> NameFilter {
        self.caller.visible(Right::Read, &[Kind::Subject])
    }

    /// Returns the identity from which a queue's leader derives the same readable subjects.
    pub(super) fn redrive_user(&self) -> RedriveUser {
        let client = self.client();
        // Without authentication, a client has all permissions but no role.
        let roles = if client.may_do_everything() {
            vec![ADMINISTRATOR.to_owned()]
        } else {
            client.roles().to_vec()
        };
        RedriveUser { name: client.principal().name().to_owned(), roles }
    }

    /// Compiles a filter and a search text for messages that the client has read from `source`.
    pub fn scan_filter(
        &self,
        source: &str,
        filter: Option<&FilterText>,
        search: Option<&str>,
    ) -> Result<ScanFilter, Error> {
        ScanFilter::new(
            self.services.node.validator(),
            source,
            filter,
            search,
            self.readable_subjects(),
        )
    }

    /// Returns the schema of a topic or queue, if it has one and the client may describe both.
    pub fn destination_schema(&self, name: &str, part: Part) -> Option<DestinationSchema> {
        let may_describe = |kind, name: &str| self.client().allowed(Right::Describe, kind, name);
        let is_queue =
            self.services.node.catalog.read(|it| Some(it.topic_named(name)?.queue.is_some()))?;
        if !may_describe(if is_queue { Kind::Queue } else { Kind::Topic }, name) {
            return None;
        }
        self.services
            .schemas
            .of_destination(name, part)
            .filter(|it| may_describe(Kind::Subject, &it.subject))
    }

    /// Encodes JSON text in Confluent's wire format. `message` names a Protobuf message.
    ///
    /// # Errors
    /// The client may not read the subject, or the text does not match the schema.
    pub async fn encode_value(
        &self,
        schema: &DestinationSchema,
        json: &[u8],
        message: Option<String>,
    ) -> Result<Vec<u8>, Error> {
        let call = self.caller.start(Verb::GetSchemaVersion, &schema.subject)?;
        let encoded = self.services.schemas.encode(schema.clone(), json.to_vec(), message);
        call.finish(encoded.await)
    }

    /// Updates a reader with the current registry and the client's current permissions. See
    /// [`ValueReader::refresh`].
    ///
    /// # Errors
    /// The catalog is unavailable, the login has ended, or the client may no longer read the
    /// target's subject.
    pub async fn refresh_value_reader(
        &self,
        reader: &mut ValueReader,
        with_barrier: bool,
    ) -> Result<(), Error> {
        reader.refresh(with_barrier).await?;
        if self.caller.client.is_current() {
            return Ok(());
        }
        let client = self.caller.client.refreshed().map_err(|_| Error::permissions_changed())?;
        let caller = Caller { client, ..self.caller.clone() };
        if let Some(subject) = reader.subject() {
            caller.authorize_verb(Verb::GetSchemaVersion, subject)?;
        }
        reader.set_readable(caller.visible(Right::Read, &[Kind::Subject]));
        Ok(())
    }
}
