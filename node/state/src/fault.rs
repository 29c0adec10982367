//! A deliberate panic in `apply`, for tests. Compiled only with the feature `faults`, which
//! `make build` does not enable, and inactive until [`panic_on`] is called, which the `kontiki`
//! program never does.

use std::sync::OnceLock;

use kontiki_storage::payload::PayloadRef;

static MARKER: OnceLock<String> = OnceLock::new();

/// Makes every state machine of this process panic on a command that contains `marker`, or whose
/// inline payload does. Only the first call with a non-empty marker has an effect.
pub fn panic_on(marker: String) {
    if !marker.is_empty() {
        MARKER.get_or_init(|| marker);
    }
}

/// Panics if the command is marked. Called after the command has changed the state, so that tests
/// notice if those changes are kept.
pub(crate) fn check(command: &[u8], payloads: &[PayloadRef]) {
    let Some(marker) = MARKER.get() else { return };
    let has_marker = |bytes: &[u8]| bytes.windows(marker.len()).any(|it| it == marker.as_bytes());
    let is_marked = |payload: &PayloadRef| match payload {
        PayloadRef::Inline(bytes) => has_marker(bytes),
        PayloadRef::Stored(_) => false,
    };
    assert!(!has_marker(command) && !payloads.iter().any(is_marked), "injected fault: {marker}");
}
