//! A bank account with its commands and a projection, shared by the tests.

use std::time::Duration;

use kontiki_client::events::{Append, EventStore, Read, Selection, new_event};
use kontiki_client::{Client, Options, v1};
use kontiki_cqrs::{Aggregate, Command, Error, Projection, View, decode_event};
use kontiki_it::Cluster;
use serde::{Deserialize, Serialize};

pub const STORE: &str = "bank";
/// The longest time that a read may wait for a projector.
pub const READ_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Account {
    pub balance: i64,
    /// The number of events applied since the account was created or read from a snapshot.
    #[serde(skip)]
    pub applied: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum AccountEvent {
    Changed { amount: i64 },
}

impl Aggregate for Account {
    type Event = AccountEvent;
    const CATEGORY: &'static str = "account";

    fn apply(&mut self, event: &AccountEvent) {
        let AccountEvent::Changed { amount } = event;
        self.balance += amount;
        self.applied += 1;
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub enum AccountCommand {
    Change { id: String, amount: i64 },
}

impl Command for AccountCommand {
    type Aggregate = Account;

    fn aggregate_id(&self) -> &str {
        let Self::Change { id, .. } = self;
        id
    }

    fn decide(&self, account: &Account) -> Result<Vec<AccountEvent>, String> {
        let Self::Change { amount, .. } = self;
        if account.balance + amount < 0 {
            return Err("insufficient funds".to_owned());
        }
        Ok(vec![AccountEvent::Changed { amount: *amount }])
    }
}

/// Keeps each account's balance, and the number of events under "count".
pub struct Balances;

impl Projection for Balances {
    fn filter(&self) -> v1::EventFilter {
        let mut filter = v1::EventFilter::default();
        filter.stream.get_or_insert_default().prefixes.push("account-".to_owned());
        filter
    }

    fn project(&self, event: &v1::Event, view: &mut View<'_>) -> Result<(), Error> {
        // Written first, so that an event that fails below has a partial write.
        let count = view.get::<i64>("count")?.unwrap_or(0);
        view.put("count", &(count + 1))?;
        if event.r#type == "Oversized" {
            return view.put("large", &"x".repeat(2 << 20));
        }
        let AccountEvent::Changed { amount } = decode_event::<AccountEvent>(event)?;
        let balance = view.get::<i64>(&event.stream)?.unwrap_or(0);
        view.put(event.stream.clone(), &(balance + amount))
    }
}

/// Creates the store and standard queues with these names.
pub async fn create_store(cluster: &Cluster, queues: &[&str]) -> EventStore {
    let bootstrap = cluster.addresses().iter().map(ToString::to_string).collect();
    let client = Client::new(Options { bootstrap, ..Options::default() }).unwrap();
    for queue in queues {
        let request = v1::CreateQueueRequest { queue: (*queue).to_owned(), ..Default::default() };
        client.admin().create_queue(request).await.unwrap();
    }
    let store = client.events(STORE);
    store.create().await.unwrap();
    store
}

pub fn changed(stream: &str, amount: i64) -> v1::NewEvent {
    new_event(stream, "Changed", format!(r#"{{"amount":{amount}}}"#))
}

/// Appends an event, and returns its position.
pub async fn append(store: &EventStore, event: v1::NewEvent) -> u64 {
    store.append(Append::new().event(event)).await.unwrap().position
}

pub async fn read_all(store: &EventStore, selection: Selection) -> Vec<v1::Event> {
    let (mut pages, mut events) = (store.pages(Read::new(selection).limit(70)), Vec::new());
    while let Some(page) = pages.next().await.unwrap() {
        events.extend(page.events);
    }
    events
}

/// Receives the next message of a queue.
pub async fn receive(client: &Client, queue: &str) -> v1::IncomingMessage {
    kontiki_it::wait::until("a message", || async move {
        let queue = queue.to_owned();
        let request =
            v1::ReceiveRequest { queue, wait_ms: 1_000, lease_ms: 600_000, ..Default::default() };
        client.admin().receive(request).await.unwrap().messages.pop().ok_or("the queue is empty")
    })
    .await
}

pub async fn describe_queue(client: &Client, queue: &str) -> v1::DescribeQueueResponse {
    let request = v1::DescribeQueueRequest { queue: queue.to_owned() };
    client.admin().describe_queue(request).await.unwrap()
}

/// Waits until exactly `count` messages of a queue have been acknowledged.
pub async fn wait_for_acknowledged(client: &Client, queue: &str, count: u64) {
    kontiki_it::wait::until("acknowledgements", || async move {
        let found = describe_queue(client, queue).await.acknowledged_total;
        if found == count { Ok(()) } else { Err(format!("{found} of {count} in {queue}")) }
    })
    .await;
}

pub fn header(name: &str, value: &str) -> v1::Header {
    v1::Header { name: name.to_owned(), value: Some(value.to_owned().into()) }
}
