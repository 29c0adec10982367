//! `InitProducer`: ids and epochs for idempotent producers.

use kontiki_broker::Error;
use kontiki_proto::v1;

use crate::{Service, fields};

pub(super) async fn init_producer(
    service: &Service,
    request: v1::InitProducerRequest,
) -> Result<v1::InitProducerResponse, Error> {
    let current = request.current.map(|current| parse_producer(&current)).transpose()?;
    let (producer_id, producer_epoch) = service.session.init_producer(current).await?;
    Ok(v1::InitProducerResponse { producer_id, producer_epoch })
}

/// Parses a producer's ID and epoch. The sequence number is ignored.
fn parse_producer(current: &v1::ProducerSequence) -> Result<(u64, u32), Error> {
    let id = fields::in_range("current.producer_id", current.producer_id, i64::MAX)?;
    let epoch = fields::in_range("current.producer_epoch", current.producer_epoch, i16::MAX)?;
    Ok((id.unsigned_abs(), u32::from(epoch.unsigned_abs())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_epochs_must_fit_the_batch_header() {
        let current = |producer_id, producer_epoch| {
            parse_producer(&v1::ProducerSequence {
                producer_id,
                producer_epoch,
                base_sequence: u32::MAX,
            })
        };
        assert_eq!(current(5, 32_767), Ok((5, 32_767)));
        let error = current(5, 32_768).expect_err("too large");
        assert!(error.detail.starts_with("current.producer_epoch is 32768"), "{error}");
        let error = current(1 << 63, 0).expect_err("too large");
        assert!(error.detail.starts_with("current.producer_id is"), "{error}");
    }
}
