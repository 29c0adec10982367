//! The messages page.

use crate::request::Route;

pub(super) const ROUTES: &[Route] = &[];
