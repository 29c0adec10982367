//! Decodes the methods that clients send, and attributes errors to them.

use amq_protocol::protocol::{AMQPClass, parse_class};

use crate::topology::AmqpError;
use crate::wire::fields::{Cursor, malformed};

/// Class id and method id.
pub(crate) type MethodId = (u16, u16);

pub(crate) const BASIC: u16 = 60;
pub(crate) const PUBLISH: MethodId = (BASIC, 40);
const QOS: MethodId = (BASIC, 10);

/// An error that closes a channel or a connection, with the method that caused it.
#[derive(Debug, Clone)]
pub(crate) struct Fault {
    pub(crate) error: AmqpError,
    /// The method that caused the error; zeros if there is none.
    pub(crate) method: MethodId,
}

impl Fault {
    pub(crate) fn new(code: u16, text: impl std::fmt::Display) -> Self {
        AmqpError::new(code, text).into()
    }

    /// Returns a function for `map_err` that attributes an error to `method`.
    pub(crate) fn of(method: MethodId) -> impl Fn(AmqpError) -> Self {
        move |error| Self { error, method }
    }
}

impl From<AmqpError> for Fault {
    fn from(error: AmqpError) -> Self {
        Self { error, method: (0, 0) }
    }
}

pub(crate) fn id_of(method: &AMQPClass) -> MethodId {
    (method.get_amqp_class_id(), method.get_amqp_method_id())
}

/// Decodes the payload of a method frame.
pub(crate) fn decode(payload: &[u8]) -> Result<AMQPClass, Fault> {
    let mut cursor = Cursor(payload);
    let id = (u16::from_be_bytes(cursor.array()?), u16::from_be_bytes(cursor.array()?));
    check(id, cursor).map_err(Fault::of(id))?;
    match parse_class(payload) {
        Ok(([], method)) => Ok(method),
        Ok(_) | Err(_) => {
            let text = format!("unknown or malformed method {}.{}", id.0, id.1);
            Err(Fault::of(id)(malformed(text)))
        }
    }
}

/// Validates what the library does not: the nesting depth of tables, and `prefetch_size`.
fn check(id: MethodId, mut cursor: Cursor<'_>) -> Result<(), AmqpError> {
    // To find the method's argument table, skip `before` bytes, then `strings` short strings, then
    // `after` bytes.
    let (before, strings, after) = match id {
        // connection.start, start-ok
        (10, 10) => (2, 0, 0),
        (10, 11) => (0, 0, 0),
        // queue.declare
        (50, 10) => (2, 1, 1),
        // exchange.declare, basic.consume
        (40, 10) | (BASIC, 20) => (2, 2, 1),
        // exchange.bind, exchange.unbind, queue.bind
        (40, 30 | 40) | (50, 20) => (2, 3, 1),
        // queue.unbind
        (50, 50) => (2, 3, 0),
        QOS => {
            return match u32::from_be_bytes(cursor.array()?) {
                0 => Ok(()),
                size => Err(AmqpError::new(
                    AmqpError::NOT_IMPLEMENTED,
                    format!("prefetch_size!=0 ({size})"),
                )),
            };
        }
        _ => return Ok(()),
    };
    cursor.take(before)?;
    for _ in 0..strings {
        cursor.short()?;
    }
    cursor.take(after)?;
    cursor.table().map(drop)
}
