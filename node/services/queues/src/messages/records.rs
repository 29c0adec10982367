//! Decodes the records in the response of a queue's leader.

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_shards::wire::DeliveredMessage;

/// Extracts the record of each delivered message from its batch, decoding each batch once.
pub(crate) fn records_of(
    delivered: &[DeliveredMessage],
    payloads: &[Bytes],
) -> Result<Vec<kontiki_records::Record>, Error> {
    let mut decoded: Vec<Vec<kontiki_records::Record>> = Vec::with_capacity(payloads.len());
    let corrupt = |error: kontiki_records::Error| {
        Error::internal(format!("failed to decode message: {error}"))
    };
    for payload in payloads {
        let limits = &kontiki_base::batch::STORED_LIMITS;
        let batch = kontiki_records::Batch::parse(payload.clone(), limits).map_err(corrupt)?;
        let records = batch.records(limits).map_err(corrupt)?;
        decoded.push(records.collect::<Result<_, _>>().map_err(corrupt)?);
    }
    let missing = || Error::internal("response is missing the record of a message");
    delivered
        .iter()
        .map(|message| {
            let batch = decoded.get(message.payload as usize).ok_or_else(missing)?;
            batch.get(message.number as usize).cloned().ok_or_else(missing)
        })
        .collect()
}
