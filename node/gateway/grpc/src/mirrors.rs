//! `kontiki.v1.Mirrors`: copies of Kafka topics.

use kontiki_broker::Error;
use kontiki_broker::groups::offsets::Offset;
use kontiki_broker::mirror::MirrorRange;
use kontiki_broker::topics::mirrors::Mirror;
use kontiki_proto::v1;
use kontiki_proto::v1::mirrors_server::Mirrors;
use kontiki_state::settings::Cutover;

use super::call::calls;
use super::{Service, fields};

calls! {
    impl Mirrors {
        timed self::sync_mirror(SyncMirrorRequest) -> SyncMirrorResponse;
        timed self::list_mirrors(ListMirrorsRequest) -> ListMirrorsResponse;
        timed self::append_mirror(AppendMirrorRequest) -> AppendMirrorResponse;
        timed self::copy_offsets(CopyOffsetsRequest) -> CopyOffsetsResponse;
        timed self::promote_mirror(PromoteMirrorRequest) -> PromoteMirrorResponse;
    }
}

async fn sync_mirror(
    service: &Service,
    request: v1::SyncMirrorRequest,
) -> Result<v1::SyncMirrorResponse, Error> {
    service.definitions()?.sync_mirror(&service.session, request).await
}

async fn list_mirrors(
    service: &Service,
    request: v1::ListMirrorsRequest,
) -> Result<v1::ListMirrorsResponse, Error> {
    let (mirrors, more, time_ms) =
        service.session.list_mirrors(&request.after, request.deleted).await?;
    let to_wire = |Mirror { topic, partitions, of, is_deleted }| {
        let mut mirror = v1::Mirror::default();
        (mirror.topic, mirror.source, mirror.promoted) = (topic, of.source, of.is_promoted);
        mirror.partitions = u32::try_from(partitions).unwrap_or(u32::MAX);
        mirror.deleted = is_deleted;
        if let Some(stored) = of.cutover {
            let cutover = mirror.cutover.get_or_insert_default();
            (cutover.link, cutover.ends) = (stored.link, stored.ends);
        }
        mirror
    };
    Ok(v1::ListMirrorsResponse {
        mirrors: mirrors.into_iter().map(to_wire).collect(),
        more,
        time_ms,
    })
}

async fn append_mirror(
    service: &Service,
    request: v1::AppendMirrorRequest,
) -> Result<v1::AppendMirrorResponse, Error> {
    let range = MirrorRange {
        topic: request.topic,
        source: request.source,
        partition: request.partition,
        start: request.start,
        end: request.end,
        batches: request.batches,
        log_start: request.log_start,
        source_epoch: request.source_epoch,
        is_caught_up: request.caught_up,
    };
    let reply = service.session.append_mirror(range).await?;
    let mut response = v1::AppendMirrorResponse::default();
    (response.log_start, response.end) = (reply.log_start.0, reply.end.0);
    (response.source_epoch, response.unsynced_ms) = (reply.source_epoch, reply.unsynced_ms);
    Ok(response)
}

async fn copy_offsets(
    service: &Service,
    request: v1::CopyOffsetsRequest,
) -> Result<v1::CopyOffsetsResponse, Error> {
    let v1::CopyOffsetsRequest { group, time_ms, offsets, .. } = request;
    fields::check_count("offsets", offsets.len())?;
    let from_wire = |v1::CopiedOffset { topic, partition, offset, metadata, .. }| Offset {
        topic,
        partition,
        offset,
        leader_epoch: None,
        metadata,
    };
    let offsets = offsets.into_iter().map(from_wire).collect();
    Ok(v1::CopyOffsetsResponse {
        lowered: service.session.copy_offsets(&group, time_ms, offsets).await?,
    })
}

async fn promote_mirror(
    service: &Service,
    request: v1::PromoteMirrorRequest,
) -> Result<v1::PromoteMirrorResponse, Error> {
    let cutover = request.cutover.map(|it| Cutover { ends: it.ends, link: it.link });
    service.session.promote_mirror(&request.topic, cutover).await?;
    Ok(v1::PromoteMirrorResponse::default())
}
