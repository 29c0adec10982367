//! Event stores and their streams.
//!
//! * `store`: lists stores, and reads from one without creating it
//! * `scan`: pages of a store's or a stream's events; `stream`: a stream's state, and downloads

pub(super) mod scan;
pub(super) mod store;
pub(super) mod stream;

use crate::request::{Route, route};

pub(super) const ROUTES: &[Route] = &[
    route!(Status "events/stores" => sync store::list),
    route!(Read "events" => scan::newest),
    route!(Read "stream" => stream::describe),
    route!(Read "stream/events" => scan::timeline),
    route!(Read "stream/download" => stream::download),
];
