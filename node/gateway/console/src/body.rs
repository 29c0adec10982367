//! The limits of a request's body.

use std::time::Duration;

use kontiki_gateway::http::BodyLimits;

/// The largest body holds a message of 16 MiB in Base64.
pub(crate) const BODY_LIMITS: BodyLimits = BodyLimits {
    bytes_max: 24 << 20,
    rejects_early: true,
    timeout: Duration::from_secs(60),
    memory_factor: 3,
    small_bytes: 16 << 10,
};
