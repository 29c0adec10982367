//! Message properties as encoded in a content header: 16 flag bits, then the properties that are
//! set.

use bytes::BufMut as _;

use crate::topology::AmqpError;
use crate::wire::fields::{Cursor, malformed, put_short, put_sized};

pub(crate) const COUNT: usize = 14;
pub(crate) const CONTENT_TYPE: usize = 0;
pub(crate) const HEADERS: usize = 2;
pub(crate) const DELIVERY_MODE: usize = 3;
pub(crate) const PRIORITY: usize = 4;
pub(crate) const CORRELATION_ID: usize = 5;
pub(crate) const REPLY_TO: usize = 6;
pub(crate) const EXPIRATION: usize = 7;
pub(crate) const MESSAGE_ID: usize = 8;
pub(crate) const TIMESTAMP: usize = 9;
pub(crate) const TYPE: usize = 10;
pub(crate) const USER_ID: usize = 11;

/// The bytes of each property, without its length prefix.
pub(crate) type Properties<'a> = [Option<&'a [u8]>; COUNT];

fn flag(at: usize) -> u16 {
    0x8000 >> at
}

pub(crate) fn parse(bytes: &[u8]) -> Result<Properties<'_>, AmqpError> {
    let mut cursor = Cursor(bytes);
    let flags = u16::from_be_bytes(cursor.array()?);
    let mut properties = Properties::default();
    for at in (0..COUNT).filter(|at| flags & flag(*at) != 0) {
        properties[at] = Some(match at {
            HEADERS => cursor.table(),
            DELIVERY_MODE | PRIORITY => cursor.take(1),
            TIMESTAMP => cursor.take(8),
            _ => cursor.short(),
        }?);
    }
    if !cursor.0.is_empty() {
        return Err(malformed("content header has trailing bytes after its properties"));
    }
    Ok(properties)
}

pub(crate) fn write(properties: &Properties<'_>, out: &mut Vec<u8>) {
    let set = || properties.iter().enumerate().filter_map(|(at, bytes)| Some((at, (*bytes)?)));
    out.put_u16(set().map(|(at, _)| flag(at)).sum());
    for (at, bytes) in set() {
        match at {
            HEADERS => put_sized(out, |out| out.put_slice(bytes)),
            DELIVERY_MODE | PRIORITY | TIMESTAMP => out.put_slice(bytes),
            _ => put_short(out, bytes),
        }
    }
}
