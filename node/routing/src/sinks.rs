//! A compact list of binding destinations, for example those of all bindings with the same routing
//! key. It usually has a single element.

/// The destination of a binding, as stored in an exchange's index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sink {
    /// Id of the destination: a queue, an exchange, or an exchange that is reached only if a filter
    /// matches.
    pub(crate) target: u32,
    /// Id of the binding (or, in a headers exchange, the header rule) that routes to this
    /// destination.
    pub(crate) owner: u32,
}

/// A list of binding destinations, with constant-time insertion and removal by index. The common
/// case of a single destination needs no heap allocation.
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

    /// Appends a binding's destination and returns its position.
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

    /// Removes the destination at `position`; `owner` is the id of its binding or header rule. If
    /// another destination is moved to fill the gap, returns that one's `owner`.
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
