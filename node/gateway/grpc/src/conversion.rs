//! Converts and decodes the values in responses, if the request or its metadata asks for that.
//!
//! Values can grow, so a response may no longer fit into its size limit. A stream then sends the
//! rest in further responses, and a unary call ends its page earlier.
//!
//! * `barriers`: retries of values with unknown schemas
//! * `items`: records, messages and events
//! * `pages`: the responses that carry them
//! * `streams`: conversions that the first request of a stream asks for

mod barriers;
mod items;
mod pages;
mod streams;

use kontiki_broker::Error;
use kontiki_broker::schemas::reading::{Target, ValueReader};
use kontiki_proto::conversion::{
    DECODE_JSON, DECODE_JSON_DECIMALS, DECODE_KEY, SUBJECT_KEY, VERSION_KEY,
};
use kontiki_proto::v1;
use percent_encoding::percent_decode;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;

use self::items::ItemConverter;
use self::pages::Page;
pub(crate) use self::streams::{DeferredResponses, Requests, prepend};
use crate::Service;
use crate::call::Responses;

/// Maximum length of the version that a reader names.
const VERSION_BYTES_MAX: usize = 64;

/// The conversion that one call asks for; usually none.
pub(crate) struct Conversion(Option<Box<Active>>);

/// The form in which a call asks for values and keys that have a registered format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Decoding {
    Off,
    Json,
    /// JSON in which Avro decimals are strings of digits.
    JsonDecimals,
}

struct Active {
    service: Service,
    converter: ItemConverter,
    /// Reports a failure to the source of the stream.
    failure: Option<oneshot::Sender<Error>>,
}

impl Service {
    /// Returns the conversion that a request's field asks for, or else the call's metadata.
    pub(crate) async fn conversion(
        &self,
        field: Option<&v1::Conversion>,
        metadata: &MetadataMap,
    ) -> Result<Conversion, Error> {
        let requested = match field {
            Some(field) => parse_field(field)?,
            None => parse(metadata)?,
        };
        self.start_conversion(requested).await
    }

    async fn start_conversion(
        &self,
        (target, decoding): (Option<Target>, Decoding),
    ) -> Result<Conversion, Error> {
        let decodes_keys = decoding != Decoding::Off;
        if target.is_none() && !decodes_keys {
            return Ok(Conversion(None));
        }
        let bytes_max = self.options.answer_bytes_max;
        // Boxed, so that the futures of calls without a conversion stay small.
        let mut reader: ValueReader = self.session.value_reader(target, bytes_max).await?;
        if decoding == Decoding::JsonDecimals {
            reader.show_decimals();
        }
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

    /// Sets the topic, queue or event store that the call reads, if its responses do not name it.
    pub(crate) fn set_source(&mut self, name: &str) {
        if let Some(active) = &mut self.0 {
            active.converter.set_source(name);
        }
    }

    /// Like [`set_source`](Self::set_source), by value.
    pub(crate) fn of(mut self, name: &str) -> Self {
        self.set_source(name);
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
fn parse(metadata: &MetadataMap) -> Result<(Option<Target>, Decoding), Error> {
    const PREFIX: &str = "the metadata ";
    let text = |key: &str| {
        let value = metadata.get(key)?.as_encoded_bytes();
        Some(percent_decode(value).decode_utf8_lossy().into_owned())
    };
    let decoding = match text(DECODE_KEY).as_deref() {
        None => Decoding::Off,
        Some(DECODE_JSON) => Decoding::Json,
        Some(DECODE_JSON_DECIMALS) => Decoding::JsonDecimals,
        other @ Some(_) => {
            let expected = format!("{DECODE_JSON} or {DECODE_JSON_DECIMALS}");
            return Err(invalid(PREFIX, DECODE_KEY, other, &expected));
        }
    };
    let names = [PREFIX, SUBJECT_KEY, VERSION_KEY];
    Ok((parse_target(text(SUBJECT_KEY), text(VERSION_KEY), names)?, decoding))
}

/// Like [`parse`], for the field of a request.
fn parse_field(field: &v1::Conversion) -> Result<(Option<Target>, Decoding), Error> {
    let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let names = ["conversion.", "subject", "version"];
    let decoding = if field.decode_json { Decoding::Json } else { Decoding::Off };
    Ok((parse_target(text(&field.subject), text(&field.version), names)?, decoding))
}

fn parse_target(
    subject: Option<String>,
    version: Option<String>,
    [prefix, subject_name, version_name]: [&str; 3],
) -> Result<Option<Target>, Error> {
    match (subject, version) {
        (None, None) => Ok(None),
        (None, Some(_)) => Err(invalid(prefix, subject_name, None, "the converters' subject")),
        (Some(subject), Some(version)) if (1..=VERSION_BYTES_MAX).contains(&version.len()) => {
            Ok(Some(Target { subject, version }))
        }
        (Some(_), version) => {
            let expected = format!("a version such as 2.0, of 1 to {VERSION_BYTES_MAX} bytes");
            Err(invalid(prefix, version_name, version.as_deref(), &expected))
        }
    }
}

fn invalid(prefix: &str, name: &str, value: Option<&str>, expected: &str) -> Error {
    let shown = value.map(|text| format!("{:?}", text.chars().take(80).collect::<String>()));
    Error::invalid(&format!("{prefix}{name}"), shown.as_deref().unwrap_or("absent"), expected)
}

#[cfg(test)]
mod tests;
