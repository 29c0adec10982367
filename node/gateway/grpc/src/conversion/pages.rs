//! The responses that carry records, messages or events, and how each is split.

use kontiki_broker::Error;
use kontiki_broker::queues::offset_of;
use kontiki_proto::v1;

use super::items::ItemConverter;

/// A response with items.
pub(crate) trait Page: Sized + Send + 'static {
    /// Converts the items that fit into the response, and moves its cursor back to the first other
    /// one. Returns the other items as a further response, if a caller needs them.
    fn convert(
        &mut self,
        converter: &mut ItemConverter,
    ) -> impl Future<Output = Result<Option<Self>, Error>> + Send;
}

/// Converts one of the `lists` partitions of a response.
async fn convert_partition(
    partition: &mut v1::FetchedPartition,
    lists: usize,
    converter: &mut ItemConverter,
) -> Result<Option<v1::FetchedPartition>, Error> {
    if !partition.batches.is_empty() {
        let expected = "RECORD_FORMAT_RECORDS, because the call converts or decodes values";
        return Err(Error::invalid("format", "RECORD_FORMAT_BATCHES", expected));
    }
    converter.set_source(&partition.topic);
    let records = converter.fit(&mut partition.records, lists).await?;
    let Some(first) = records.first() else { return Ok(None) };
    let next_offset = std::mem::replace(&mut partition.next_offset, first.offset);
    Ok(Some(v1::FetchedPartition {
        topic: partition.topic.clone(),
        error: None,
        records,
        batches: Vec::new(),
        next_offset,
        ..*partition
    }))
}

impl Page for v1::FetchResponse {
    async fn convert(&mut self, converter: &mut ItemConverter) -> Result<Option<Self>, Error> {
        let lists = self.partitions.iter().filter(|it| !it.records.is_empty()).count();
        for partition in &mut self.partitions {
            convert_partition(partition, lists, converter).await?;
        }
        Ok(None)
    }
}

impl Page for v1::FetchStreamResponse {
    async fn convert(&mut self, converter: &mut ItemConverter) -> Result<Option<Self>, Error> {
        let Some(partition) = &mut self.partition else { return Ok(None) };
        let rest = convert_partition(partition, 1, converter).await?;
        Ok(rest.map(|rest| Self {
            partition: Some(rest),
            credit_used: std::mem::take(&mut self.credit_used),
        }))
    }
}

impl Page for v1::SubscribeResponse {
    async fn convert(&mut self, converter: &mut ItemConverter) -> Result<Option<Self>, Error> {
        converter.set_source(&self.topic);
        let records = converter.fit(&mut self.records, 1).await?;
        let Some(first) = records.first() else { return Ok(None) };
        let positions = self.positions.clone();
        // A response with records has one position, that of their partition.
        for position in &mut self.positions {
            position.offset = first.offset;
        }
        Ok(Some(Self { topic: self.topic.clone(), partition: self.partition, records, positions }))
    }
}

impl Page for v1::ReceiveResponse {
    async fn convert(&mut self, converter: &mut ItemConverter) -> Result<Option<Self>, Error> {
        let messages = converter.fit(&mut self.messages, 1).await?;
        Ok((!messages.is_empty()).then_some(Self { messages }))
    }
}

impl Page for v1::StreamingReceiveResponse {
    async fn convert(&mut self, converter: &mut ItemConverter) -> Result<Option<Self>, Error> {
        let messages = converter.fit(&mut self.messages, 1).await?;
        Ok((!messages.is_empty()).then_some(Self { messages, ..Self::default() }))
    }
}

impl Page for v1::PeekResponse {
    async fn convert(&mut self, converter: &mut ItemConverter) -> Result<Option<Self>, Error> {
        let rest = converter.fit(&mut self.messages, 1).await?;
        let first = rest.first().and_then(|peeked| peeked.message.as_ref());
        if let Some(offset) = first.and_then(|message| offset_of(&message.message_id)) {
            (self.next, self.more) = (offset.0, true);
        }
        Ok(None)
    }
}

impl Page for v1::GetRecordsResponse {
    async fn convert(&mut self, converter: &mut ItemConverter) -> Result<Option<Self>, Error> {
        converter.fit(&mut self.records, 1).await?;
        Ok(None)
    }
}

/// Its page token cannot be moved back, so the caller lists fewer records again if there is a rest.
impl Page for v1::ListRecordsResponse {
    async fn convert(&mut self, converter: &mut ItemConverter) -> Result<Option<Self>, Error> {
        let records = converter.fit(&mut self.records, 1).await?;
        Ok((!records.is_empty()).then(|| Self { records, ..Self::default() }))
    }
}

impl Page for v1::ReadEventsResponse {
    async fn convert(&mut self, converter: &mut ItemConverter) -> Result<Option<Self>, Error> {
        let rest = converter.fit(&mut self.events, 1).await?;
        self.next = cursor(&rest, converter).or(self.next);
        Ok(None)
    }
}

impl Page for v1::SubscribeEventsResponse {
    async fn convert(&mut self, converter: &mut ItemConverter) -> Result<Option<Self>, Error> {
        let events = converter.fit(&mut self.events, 1).await?;
        let Some(next) = cursor(&events, converter) else { return Ok(None) };
        let next = std::mem::replace(&mut self.next, next);
        let caught_up = std::mem::take(&mut self.caught_up);
        Ok(Some(Self { events, next, caught_up, ..Self::default() }))
    }
}

/// Returns the `start` that reads these events.
fn cursor(events: &[v1::Event], converter: &ItemConverter) -> Option<u64> {
    events.first().map(|first| if converter.is_stream { first.revision } else { first.position })
}
