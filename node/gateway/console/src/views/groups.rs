//! Consumer groups: the list, one group's members and lag, and changes to its offsets.

pub(super) mod detail;
pub(super) mod list;
pub(super) mod reset;

pub(super) use self::list::{Row, row};
use crate::request::{Route, route};

pub(super) const ROUTES: &[Route] = &[
    route!(Status "groups" => list::view),
    route!(Status "group" => detail::view),
    route!(Full "group/preview-reset" => reset::preview),
    route!(Full "group/reset" => reset::apply),
    route!(Full "group/delete" => reset::delete),
];
