//! Validates a binding before it is proposed, because every node must be able to compile it.

use kontiki_base::{Code, Error, Kind as ErrorKind, filters};
use kontiki_routing::{Declaration, Kind, Table};
use kontiki_state::catalog::{Bind, CreateExchange, Destination, ExchangeKind};

use crate::exchanges::compiled::{declaration, routing_error, with_binding};

/// Checks that a binding compiles for an exchange of this kind.
///
/// # Errors
/// Invalid pattern, weight, arguments or filter; the error gives the position in the text.
pub fn check(bind: &Bind, kind: &ExchangeKind) -> Result<(), Error> {
    let source = CreateExchange::new(&bind.route.source, kind.clone()).into_exchange(0);
    let mut table = Table::new(0);
    table
        .declare_exchange(&source.name, declaration(&source))
        .map_err(|error| routing_error(&error))?;
    if let Destination::Exchange(name) = &bind.route.destination
        && *name != source.name
    {
        let any = Declaration::new(Kind::Fanout);
        table.declare_exchange(name, any).map_err(|error| routing_error(&error))?;
    }
    let bound = with_binding(&bind.route, None, |binding| table.bind(binding));
    bound.map_err(|error| routing_error(&error))?;
    if let Some(filter) = &bind.filter {
        filters::compile(filter).map_err(|error| {
            Error::new(ErrorKind::Invalid, Code::INVALID_FIELD, format!("filter: {error}"))
        })?;
    }
    Ok(())
}
