//! The pages of exchanges: their list, the graph around one, the path of a message, and changes.

mod changes;
pub(super) mod graph;
pub(super) mod path;
mod rows;

use kontiki_broker::Error;
use kontiki_broker::exchanges::Description;

use self::rows::ExchangeRow;
use crate::list::{Column, ListQuery};
use crate::request::{Route, ViewRequest, json, route};

pub(super) const ROUTES: &[Route] = &[
    route!(Status "exchanges" => sync list),
    route!(Status "exchange" => graph::view),
    Route { takes_contents: true, ..route!(Status "exchange/route" => path::view) },
    route!(Full "exchange/create" => changes::create),
    route!(Full "exchange/delete" => changes::delete),
    route!(Full "exchange/bind" => changes::bind),
    route!(Full "exchange/unbind" => changes::unbind),
    route!(Full "exchange/publish" => changes::publish),
];

const COLUMNS: [Column<Description>; 1] = [("bindings", |row| row.bindings_from as f64)];

fn list(request: &ViewRequest<'_>) -> Result<String, Error> {
    let query = ListQuery::parse(request.query)?;
    let all = request.session.exchange_descriptions()?;
    json(&query.select(all.iter(), |row| &row.exchange.name, &COLUMNS, ExchangeRow::of)?)
}
