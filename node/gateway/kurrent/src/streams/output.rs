//! Sends the responses of a read or subscription, as fast as its client reads them.

use std::sync::Arc;

use kontiki_broker::Session;
use kontiki_broker::events::event::Event;
use tokio::sync::mpsc;
use tonic::Status;

use crate::error::status;
use crate::event::recorded;
use crate::gateway::Gateway;
use crate::id::UuidForm;
use crate::link::{self, Resolved};
use crate::projection::Projection;
use crate::responses::Backpressure;
use crate::wire::streams::read_response::Content;
use crate::wire::streams::{ReadEvent, ReadResponse};

/// Maximum number of events that a call reads ahead of its client.
pub(super) const PAGE_EVENTS: u32 = 512;

pub(super) struct Output {
    pub(super) session: Session,
    pub(super) gateway: Arc<Gateway>,
    pub(super) form: UuidForm,
    pub(super) resolves_links: bool,
    pub(super) responses: mpsc::Sender<Result<ReadResponse, Status>>,
    pub(super) backpressure: Backpressure,
}

impl Output {
    pub(super) fn store(&self) -> &str {
        &self.gateway.store
    }

    pub(super) async fn send(&self, content: Content) -> Result<(), Status> {
        let permit = self.backpressure.reserve(&self.responses).await;
        let permit = permit.ok_or_else(|| Status::cancelled("the client has disconnected"))?;
        self.backpressure.send(permit, ReadResponse { content: Some(content) });
        Ok(())
    }

    pub(super) async fn send_events(&self, events: Vec<Event>) -> Result<(), Status> {
        self.send_through(None, events).await
    }

    /// Sends events, as the links of a projection if there is one.
    pub(super) async fn send_through(
        &self,
        projection: Option<Projection<'_>>,
        events: Vec<Event>,
    ) -> Result<(), Status> {
        let (session, store, resolves) = (&self.session, self.store(), self.resolves_links);
        let bytes = events.iter().map(|event| event.content.record_bytes()).sum();
        let _share = self.session.memory().force_reserve(bytes);
        for event in events {
            let position = Some(event.position);
            let resolved = match projection {
                Some(projection) => projection.resolve(session, store, event, resolves).await,
                None => link::resolve(session, store, event, resolves).await,
            };
            let Resolved { event, link } = resolved.map_err(status)?;
            let [event, link] = [event, link].map(|it| it.map(|it| recorded(it, self.form)));
            self.send(Content::Event(ReadEvent { event, link, position })).await?;
        }
        Ok(())
    }
}
