//! `SkipDamaged`: gives up a record batch without an intact copy.

use kontiki_broker::Error;
use kontiki_broker::events::skip::Skipped;
use kontiki_proto::v1;

use crate::{Service, fields};

pub(super) async fn skip_damaged(
    service: &Service,
    request: v1::SkipDamagedRequest,
) -> Result<v1::SkipDamagedResponse, Error> {
    fields::non_empty("topic", &request.topic)?;
    let Skipped { first_offset, last_offset, records } =
        service.session.skip_damaged(&request.topic, request.partition, request.offset).await?;
    let mut response = v1::SkipDamagedResponse::default();
    (response.first_offset, response.last_offset) = (first_offset, last_offset);
    response.records = records;
    Ok(response)
}
