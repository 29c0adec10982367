//! A sequential model of a read-write register.

use super::Model;

/// The model of a register with the given initial value.
#[derive(Debug, Clone, Copy, Default)]
pub struct Register(pub u64);

/// An operation on a [`Register`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegisterOp {
    /// Writes the value.
    Write(u64),
    /// Reads the register, with the given result.
    Read(u64),
}

impl Model for Register {
    type State = u64;
    type Op = RegisterOp;

    fn initial(&self) -> u64 {
        self.0
    }

    fn step(&self, state: &u64, op: &RegisterOp) -> Option<u64> {
        match op {
            RegisterOp::Write(value) => Some(*value),
            RegisterOp::Read(value) => (value == state).then_some(*state),
        }
    }

    fn is_read_only(&self, op: &RegisterOp) -> bool {
        matches!(op, RegisterOp::Read(_))
    }
}
