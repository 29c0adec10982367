//! The destinations of the bindings under one index entry: usually one, rarely many.

/// The destination of a binding, as stored in an exchange's index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sink {
    /// Target ID of the destination queue, exchange or gate.
    pub(crate) target: u32,
    /// ID of the entry that owns this sink: a binding or, in a headers index, a matcher.
    pub(crate) owner: u32,
}

/// A list of sinks. Insertion and removal take constant time because each owner stores its
/// position. A single sink, the common case, needs no heap allocation.
#[derive(Debug, Clone, Default)]
pub(crate) enum Sinks {
    #[default]
    Empty,
    One(Sink),
    Many(Vec<Sink>),
}

impl Sinks {
    pub(crate) fn as_slice(&self) -> &[Sink] {
        match self {
            Self::Empty => &[],
            Self::One(sink) => std::slice::from_ref(sink),
            Self::Many(sinks) => sinks,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::Empty)
    }

    /// Appends a sink and returns its position.
    pub(crate) fn push(&mut self, sink: Sink) -> u32 {
        match self {
            Self::Empty => {
                *self = Self::One(sink);
                0
            }
            Self::One(first) => {
                *self = Self::Many(vec![*first, sink]);
                1
            }
            Self::Many(sinks) => {
                sinks.push(sink);
                u32::try_from(sinks.len() - 1).expect("BINDINGS_MAX fits in 32 bits")
            }
        }
    }

    /// Removes the sink of `owner` at `position`. Returns the owner of the sink that was moved into
    /// that position, if any.
    pub(crate) fn remove(&mut self, position: u32, owner: u32) -> Option<u32> {
        let at = position as usize;
        let actual_owner = self.as_slice().get(at).map(|sink| sink.owner);
        assert_eq!(actual_owner, Some(owner), "the owner's stored position must be current");
        match self {
            Self::Empty | Self::One(_) => {
                *self = Self::Empty;
                None
            }
            Self::Many(sinks) => {
                sinks.swap_remove(at);
                let moved = sinks.get(at).map(|sink| sink.owner);
                if let [last] = sinks[..] {
                    *self = Self::One(last);
                }
                moved
            }
        }
    }
}
