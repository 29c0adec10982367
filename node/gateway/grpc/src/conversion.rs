//! Converts and decodes the values in responses, if the call's metadata asks for that.
//!
//! Values can grow, so a response may no longer fit into its size limit. A stream then sends the
//! rest in further responses, and a unary call ends its page earlier.
//!
//! * `barriers`: retries of values with unknown schemas
//! * `items`: records, messages and events
//! * `pages`: the responses that carry them

mod barriers;
mod items;
mod pages;

use kontiki_broker::Error;
use kontiki_broker::schemas::reading::{Target, ValueReader};
use kontiki_proto::conversion::{DECODE_JSON, DECODE_KEY, SUBJECT_KEY, VERSION_KEY};
use percent_encoding::percent_decode;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;

use self::items::ItemConverter;
use self::pages::Page;
use crate::Service;
use crate::call::Responses;

/// Maximum length of the version that a reader names.
const VERSION_BYTES_MAX: usize = 64;

/// The conversion that one call asks for; usually none.
pub(crate) struct Conversion(Option<Box<Active>>);

struct Active {
    service: Service,
    converter: ItemConverter,
    /// Reports a failure to the source of the stream.
    failure: Option<oneshot::Sender<Error>>,
}

impl Service {
    /// Returns the conversion that a call's metadata asks for.
    pub(crate) async fn conversion(&self, metadata: &MetadataMap) -> Result<Conversion, Error> {
        let (target, decodes_keys) = parse(metadata)?;
        if target.is_none() && !decodes_keys {
            return Ok(Conversion(None));
        }
        let bytes_max = self.options.answer_bytes_max;
        // Boxed, so that the futures of calls without a conversion stay small.
        let reader: ValueReader = Box::pin(self.session.value_reader(target, bytes_max)).await?;
        let converter = ItemConverter::new(self.session.clone(), reader, decodes_keys, bytes_max);
        Ok(Conversion(Some(Box::new(Active { service: self.clone(), converter, failure: None }))))
    }
}

impl Conversion {
    /// Whether the call asks for a conversion.
    pub(crate) fn is_active(&self) -> bool {
        self.0.is_some()
    }

    /// Makes the cursors of events revisions instead of positions, for a read of one stream.
    pub(crate) fn of_stream(mut self, is_stream: bool) -> Self {
        if let Some(active) = &mut self.0 {
            active.converter.is_stream = is_stream;
        }
        self
    }

    /// Returns a future that resolves if the conversion fails. The source of the stream must then
    /// end with that error. Other sources see a failure as a client that has disconnected.
    pub(crate) fn failure(&mut self) -> impl Future<Output = Error> + Send + use<> {
        let (sender, receiver) = oneshot::channel();
        if let Some(active) = &mut self.0 {
            active.failure = Some(sender);
        }
        async move {
            match receiver.await {
                Ok(error) => error,
                Err(_) => std::future::pending().await,
            }
        }
    }

    /// Converts a response, and returns the unconverted items that no longer fit into it.
    pub(crate) async fn page<P: Page>(&mut self, page: &mut P) -> Result<Option<P>, Error> {
        let Some(active) = &mut self.0 else { return Ok(None) };
        active.converter.start_response();
        let rest = Box::pin(page.convert(&mut active.converter)).await;
        rest.inspect_err(|error| {
            if let Some(failure) = active.failure.take() {
                // Ignore a send error: the source may have ended.
                let _ = failure.send(error.clone());
            }
        })
    }

    /// Converts a response whose cursor lets the client read the remaining items again.
    pub(crate) async fn truncated<P: Page>(mut self, mut page: P) -> Result<P, Error> {
        self.page(&mut page).await?;
        Ok(page)
    }

    /// Converts the responses of a stream.
    pub(crate) fn stream<P: Page>(mut self, responses: Responses<P>) -> Responses<P> {
        let Some(active) = &self.0 else { return responses };
        let (service, notifies_source) = (active.service.clone(), active.failure.is_some());
        let mut source = responses.into_inner();
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let mut rest = None;
            // Reserve first, so that nothing is taken from the source while the client is behind.
            while let Ok(permit) = sender.reserve().await {
                let next = match rest.take() {
                    Some(rest) => Some(Ok(rest)),
                    None => tokio::select! {
                        biased;
                        () = sender.closed() => None,
                        next = source.recv() => next,
                    },
                };
                let mut page = match next {
                    Some(Ok(page)) => page,
                    Some(Err(status)) => return permit.send(Err(status)),
                    None => return,
                };
                match self.page(&mut page).await {
                    Ok(more) => rest = more,
                    Err(error) => {
                        // Wait for the source's error, so that it sees no disconnection first.
                        while notifies_source && matches!(source.recv().await, Some(Ok(_))) {}
                        return permit.send(Err(service.status(error)));
                    }
                }
                permit.send(Ok(page));
            }
        });
        ReceiverStream::new(receiver)
    }
}

/// Returns the version to convert to, and whether the call asks for decoding.
fn parse(metadata: &MetadataMap) -> Result<(Option<Target>, bool), Error> {
    let invalid = |key: &str, value: Option<&str>, expected: &str| {
        let shown = value.map(|text| format!("{:?}", text.chars().take(80).collect::<String>()));
        let shown = shown.unwrap_or_else(|| "absent".to_owned());
        Error::invalid(&format!("the metadata {key}"), shown, expected)
    };
    let text = |key: &str| {
        let value = metadata.get(key)?.as_encoded_bytes();
        Some(percent_decode(value).decode_utf8_lossy().into_owned())
    };
    let decodes = match text(DECODE_KEY).as_deref() {
        None => false,
        Some(DECODE_JSON) => true,
        other @ Some(_) => return Err(invalid(DECODE_KEY, other, DECODE_JSON)),
    };
    let target = match (text(SUBJECT_KEY), text(VERSION_KEY)) {
        (None, None) => None,
        (None, Some(_)) => return Err(invalid(SUBJECT_KEY, None, "the converters' subject")),
        (Some(subject), Some(version)) if (1..=VERSION_BYTES_MAX).contains(&version.len()) => {
            Some(Target { subject, version })
        }
        (Some(_), version) => {
            let expected = format!("a version such as 2.0, of 1 to {VERSION_BYTES_MAX} bytes");
            return Err(invalid(VERSION_KEY, version.as_deref(), &expected));
        }
    };
    Ok((target, decodes))
}

#[cfg(test)]
mod tests;
