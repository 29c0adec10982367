//! Creates and ships an order with commands, then reads it from a read model with a query.
//!
//! `scripts/cargo run -p kontiki-cqrs --example orders -- 127.0.0.1:9640,127.0.0.1:9650 17`

#![allow(clippy::print_stdout, reason = "the program prints its results")]

use std::time::Duration;

use kontiki_client::{Client, Options, WorkerOptions, v1};
use kontiki_cqrs::{
    Aggregate, Command, CommandBus, Error, Projection, Projector, QueryBus, ReadModel, Repository,
    View, decode_event, serve_commands, serve_queries,
};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

const COMMANDS: &str = "rust-order-commands";
const QUERIES: &str = "rust-order-queries";

#[derive(Debug, Serialize, Deserialize)]
enum OrderEvent {
    OrderCreated { customer: String, total_cents: u64 },
    OrderShipped { tracking_number: String },
}

#[derive(Debug, Default)]
enum Order {
    #[default]
    New,
    Created,
    Shipped,
}

impl Aggregate for Order {
    type Event = OrderEvent;
    const CATEGORY: &'static str = "order";

    fn apply(&mut self, event: &OrderEvent) {
        *self = match event {
            OrderEvent::OrderCreated { .. } => Self::Created,
            OrderEvent::OrderShipped { .. } => Self::Shipped,
        };
    }
}

#[derive(Debug, Serialize, Deserialize)]
enum OrderCommand {
    CreateOrder { id: String, customer: String, total_cents: u64 },
    ShipOrder { id: String, tracking_number: String },
}

impl Command for OrderCommand {
    type Aggregate = Order;

    fn aggregate_id(&self) -> &str {
        let (Self::CreateOrder { id, .. } | Self::ShipOrder { id, .. }) = self;
        id
    }

    fn decide(&self, order: &Order) -> Result<Vec<OrderEvent>, String> {
        match (self, order) {
            (Self::CreateOrder { customer, total_cents, .. }, Order::New) => {
                let (customer, total_cents) = (customer.clone(), *total_cents);
                Ok(vec![OrderEvent::OrderCreated { customer, total_cents }])
            }
            (Self::ShipOrder { tracking_number, .. }, Order::Created) => {
                Ok(vec![OrderEvent::OrderShipped { tracking_number: tracking_number.clone() }])
            }
            (Self::CreateOrder { .. }, _) => Err("the order exists already".to_owned()),
            (Self::ShipOrder { .. }, _) => Err("only a created order can be shipped".to_owned()),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct OrderRow {
    customer: String,
    total_cents: u64,
    tracking_number: Option<String>,
}

/// Stores each order under its stream's name, and again under its customer.
struct OrderRows;

impl Projection for OrderRows {
    fn filter(&self) -> v1::EventFilter {
        let mut filter = v1::EventFilter::default();
        filter.stream.get_or_insert_default().prefixes.push("order-".to_owned());
        filter
    }

    fn project(&self, event: &v1::Event, view: &mut View<'_>) -> Result<(), Error> {
        let row = match decode_event::<OrderEvent>(event)? {
            OrderEvent::OrderCreated { customer, total_cents } => {
                OrderRow { customer, total_cents, tracking_number: None }
            }
            OrderEvent::OrderShipped { tracking_number } => {
                let row = view.get::<OrderRow>(&event.stream)?;
                let row = row.ok_or_else(|| Error::Rejected("unknown order".to_owned()))?;
                OrderRow { tracking_number: Some(tracking_number), ..row }
            }
        };
        view.put(format!("customer/{}/{}", row.customer, event.stream), &row)?;
        view.put(event.stream.clone(), &row)
    }
}

#[derive(Debug, Serialize, Deserialize)]
enum OrderQuery {
    /// `after` is the position of the caller's last write.
    OrdersOfCustomer { customer: String, after: u64 },
}

async fn answer(model: ReadModel, query: OrderQuery) -> Result<Vec<(String, OrderRow)>, Error> {
    let OrderQuery::OrdersOfCustomer { customer, after } = query;
    let entries = model.after(after, Duration::from_secs(5)).list(&format!("customer/{customer}/"));
    entries.all().await
}

/// The caller's side, which usually runs in another process.
async fn place_order(client: &Client, id: &str) -> Result<(), Error> {
    let (commands, queries) = (CommandBus::new(client, COMMANDS), QueryBus::new(client, QUERIES));
    let (id, customer) = (id.to_owned(), "ada".to_owned());
    let create = OrderCommand::CreateOrder {
        id: id.clone(),
        customer: customer.clone(),
        total_cents: 9_999,
    };
    commands.send(&create).await?;
    let ship = OrderCommand::ShipOrder { id, tracking_number: "TRACK123".to_owned() };
    let after = commands.send(&ship).await?.position;
    let query = OrderQuery::OrdersOfCustomer { customer, after };
    let orders: Vec<(String, OrderRow)> = queries.ask(&query).await?;
    for (key, row) in orders {
        println!("{key:?}: {row:?}");
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [bootstrap, id] = arguments.as_slice() else {
        return Err("usage: orders HOST:PORT[,HOST:PORT...] ORDER_ID".into());
    };
    let client = Client::new(Options::bootstrap(&bootstrap.split(',').collect::<Vec<_>>()))?;
    for queue in [COMMANDS, QUERIES] {
        let queue = queue.to_owned();
        let request = v1::CreateQueueRequest { queue, if_not_exists: true, ..Default::default() };
        client.admin().create_queue(request).await?;
    }
    let store = client.events("rust-order-events");
    store.create().await?;
    let model = ReadModel::new(&store, "rust-orders-v1");
    model.create().await?;

    let (orders, projector) = (Repository::new(&store), Projector::new(&model, OrderRows));
    let (options, (stop, stopped)) = (WorkerOptions::default(), watch::channel(false));
    let commands =
        serve_commands::<OrderCommand>(&orders, COMMANDS, options.clone(), stopped.clone());
    let handler = |query: OrderQuery| answer(model.clone(), query);
    let queries = serve_queries(&client, QUERIES, options, stopped.clone(), handler);
    let caller = Box::pin(async {
        let result = place_order(&client, id).await;
        stop.send_replace(true);
        result
    });
    tokio::try_join!(commands, queries, projector.run(stopped), caller)?;
    Ok(())
}
