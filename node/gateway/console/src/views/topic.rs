//! The topic page: its state (`describe`), its records (`records`) and changes to it (`changes`).

mod changes;
pub(super) mod describe;
pub(super) mod records;

use crate::request::{Route, route};

pub(super) const ROUTES: &[Route] = &[
    route!(Status "topic" => describe::topic),
    route!(Status "topic/partitions" => describe::partitions),
    route!(Status "topic/consumers" => describe::consumers),
    route!(Read "topic/records" => records::browse),
    route!(Read "topic/record" => records::record),
    route!(Read "topic/download" => records::download),
    route!(Full "topic/create" => changes::create),
    route!(Full "topic/alter" => changes::alter),
    route!(Full "topic/add-partitions" => changes::add_partitions),
    route!(Full "topic/send" => changes::send),
    route!(Full "topic/purge" => changes::purge),
    route!(Full "topic/delete" => changes::delete),
];
