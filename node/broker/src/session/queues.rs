//! Queues, their messages, requests and replies.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_access::{Kind, Right};
use kontiki_queues::requests::{Answer, Reply, Request};
use kontiki_queues::{
    Create, Description, List, Listed, Message, Peeked, QueueInfo, QueueSettings, Receive, Redrive,
    Redriving, Send, Sent, Settle, Settled, Status, Task,
};
use kontiki_shards::Error;

use crate::counts::Verb;
use crate::headers;
use crate::session::audit::{self, Call};
use crate::session::{Destination, Protocol, Session};

/// Settings, as texts.
type Texts = BTreeMap<String, String>;

fn labels(settings: &Texts) -> impl Iterator<Item = &str> {
    settings.keys().filter_map(|name| name.strip_prefix("label."))
}

impl Session {
    /// Creates a queue: its id, and its name, which is generated where none is given.
    ///
    /// # Errors
    /// A name or setting that can't be, a queue that exists, or the catalog can't be asked.
    pub async fn create_queue(&self, create: Create) -> Result<(u64, String), Error> {
        self.create_queue_if(create, |queue, settings| {
            self.may_route(Verb::CreateQueue, queue, Destination::of_dead_letters(settings))
        })
        .await
    }

    /// The same for settings that include a policy, whose routes were checked when it was set.
    /// `requested` is the destination of dead letters that the client itself has named.
    ///
    /// # Errors
    /// As [`Session::create_queue`].
    pub async fn declare_queue(
        &self,
        create: Create,
        requested: Option<Destination<'_>>,
    ) -> Result<(u64, String), Error> {
        self.create_queue_if(create, |queue, _| self.may_route(Verb::CreateQueue, queue, requested))
            .await
    }

    async fn create_queue_if(
        &self,
        mut create: Create,
        permit: impl FnOnce((Kind, &str), &QueueSettings) -> Result<(), Error>,
    ) -> Result<(u64, String), Error> {
        // Rules apply to the name that it gets, and not to the empty one.
        if create.queue.is_empty() {
            create.queue = format!("kontiki.gen-{}", self.unique_name());
        }
        let name = create.queue.clone();
        let detail = || audit::settings(&create.settings, &[], create.validate_only);
        let call = self.caller.may_with(Verb::CreateQueue, &name, detail)?;
        let call = call.admit(self.may_label(labels(&create.settings)))?;
        let permit = |settings: &QueueSettings| permit((Kind::Queue, &name), settings);
        call.done(Box::pin(self.rooms.queues.create_queue(create, permit)).await)
    }

    /// Changes settings of a queue: all that it has then.
    ///
    /// # Errors
    /// No such queue, a setting that can't be, or the catalog can't be asked.
    pub async fn alter_queue(
        &self,
        name: &str,
        set: Texts,
        reset: Vec<String>,
        validate_only: bool,
    ) -> Result<Texts, Error> {
        let detail = || audit::settings(&set, &reset, validate_only);
        let call = self.caller.may_with(Verb::AlterQueue, name, detail)?;
        let call = call.admit(self.may_label(labels(&set)))?;
        let permit = |old: &QueueSettings, new: &QueueSettings| {
            let [old, new] = [old, new].map(Destination::of_dead_letters);
            self.may_route(Verb::AlterQueue, (Kind::Queue, name), new.filter(|_| new != old))
        };
        let altered = self.rooms.queues.alter_queue(name, set, reset, validate_only, permit);
        call.done(Box::pin(altered).await)
    }

    /// Settings and counts.
    ///
    /// # Errors
    /// No such queue, or its leader doesn't answer in time.
    pub async fn describe_queue(&self, name: &str) -> Result<Description, Error> {
        let call = self.caller.may(Verb::DescribeQueue, name)?;
        let done = self.rooms.queues.describe_queue(name).await;
        call.done(done)
    }

    /// A queue as this node's catalog has it, for a client that may do anything with it. Not
    /// counted as a request: gateways ask on the way to one.
    ///
    /// # Errors
    /// No such queue, or no right on it.
    pub fn queue_info(&self, name: &str) -> Result<QueueInfo, Error> {
        self.caller.permit(Verb::DescribeQueue, name)?;
        self.rooms.queues.queue_info(name)
    }

    /// The same for queues with a prefix, after a name, at most `max`, that the client may see.
    ///
    /// # Errors
    /// `max` is out of bounds, or no catalog yet.
    pub fn queue_infos(
        &self,
        prefix: &str,
        after: &str,
        max: u32,
    ) -> Result<Vec<QueueInfo>, Error> {
        let seen = self.caller.seen(Right::Describe, &[Kind::Queue]);
        self.rooms.queues.queue_infos(prefix, after, max, &seen)
    }

    /// A queue is in use: its `expires_ms` begins anew.
    ///
    /// # Errors
    /// No right on it.
    pub async fn renew_queue(&self, name: &str) -> Result<(), Error> {
        self.caller.permit(Verb::DescribeQueue, name)?;
        self.rooms.queues.declared(name).await;
        Ok(())
    }

    /// Deletes a queue with its messages; when it returns, its name is free.
    ///
    /// # Errors
    /// No such queue, or the catalog can't be asked.
    pub async fn delete_queue(&self, name: &str) -> Result<(), Error> {
        let call = self.caller.may(Verb::DeleteQueue, name)?;
        let done = self.rooms.queues.delete_queue(name).await;
        call.done(done)
    }

    /// Removes the messages that wait in a queue: how many.
    ///
    /// # Errors
    /// No such queue, or its leader doesn't answer in time.
    pub async fn purge_queue(&self, name: &str) -> Result<u64, Error> {
        let call = self.caller.may_purge(name)?;
        let done = self.rooms.queues.purge_queue(name).await;
        call.done(done)
    }

    /// Queues by name, a page; and whether more follow.
    ///
    /// # Errors
    /// A limit out of bounds, or no catalog yet.
    pub async fn list_queues(&self, list: List) -> Result<(Vec<Listed>, bool), Error> {
        let call = self.caller.may(Verb::ListQueues, "")?;
        let seen = self.caller.seen(Right::Describe, &[Kind::Queue]);
        let done = self.rooms.queues.list_queues(list, &seen).await;
        call.done(done)
    }

    /// Sends messages. They have their places in the queue when this returns; its future ends when
    /// a quorum has them on disk, with one answer for each.
    ///
    /// # Errors
    /// No such queue, a message that can't be, a reserved header, or a limit: none is stored then.
    pub fn send(
        &self,
        send: Send,
    ) -> impl Future<Output = Result<Vec<Sent>, Error>> + std::marker::Send + use<> {
        let permitted = self.caller.check(Verb::Send, &send.queue);
        let checked =
            permitted.and_then(|()| headers::check_all(self.caller.protocol, &send.messages));
        let begun = checked.map(|()| self.rooms.queues.send(send));
        let caller = self.caller.clone();
        async move {
            let sent = match begun {
                Ok(begun) => begun.await,
                Err(error) => Err(error),
            };
            caller.done(Verb::Send, sent)
        }
    }

    /// Leases messages, and waits for the first.
    ///
    /// # Errors
    /// No such queue, what can't be, or its leader doesn't answer in time.
    pub async fn receive(&self, mut receive: Receive) -> Result<Vec<Message>, Error> {
        let call = self.caller.may(Verb::Receive, &receive.queue)?;
        if self.caller.protocol == Protocol::Amqp {
            // Its consumers have ids and take turns; `basic.get` is none.
            (receive.passing, receive.evenly) = (receive.consumer.is_empty(), true);
        }
        let done = self.receive_while_permitted(receive).await;
        call.done(done)
    }

    /// Settles leases: one answer for each.
    ///
    /// # Errors
    /// No such queue, or a number of receipts out of bounds.
    pub async fn settle(
        &self,
        queue: &str,
        settlements: Vec<Settle>,
    ) -> Result<Vec<Result<Settled, Error>>, Error> {
        let call = self.caller.may(Verb::Settle, queue)?;
        let done = self.rooms.queues.settle(queue, settlements).await;
        call.all_done(done)
    }

    /// Shows messages and leaves them as they are.
    ///
    /// # Errors
    /// No such queue, or its leader doesn't answer in time.
    pub async fn peek(&self, queue: &str, from: u64, max: u32) -> Result<Peeked, Error> {
        let call = self.caller.may(Verb::Peek, queue)?;
        let done = self.rooms.queues.peek(queue, from, max).await;
        call.done(done)
    }

    /// A name for a consumer that has none.
    pub fn consumer_id(&self) -> String {
        self.rooms.queues.consumer_id()
    }

    /// How often a consumer that waits has to say that it is there.
    pub fn attend_every(&self, queue: &str) -> Duration {
        self.rooms.queues.attend_every(queue)
    }

    /// A consumer is there. Not counted as a request: its stream was.
    ///
    /// # Errors
    /// No such queue, or its leader doesn't answer in time.
    pub async fn attend(&self, queue: &str, consumer: &str) -> Result<(), Error> {
        self.caller.permit(Verb::Receive, queue)?;
        self.rooms.queues.attend(queue, consumer).await
    }

    /// A consumer is there, and is counted until it goes or is silent. `sole`: no other may be.
    ///
    /// # Errors
    /// No such queue, other consumers are in the way, or its leader doesn't answer in time.
    pub async fn attach(&self, queue: &str, consumer: &str, sole: bool) -> Result<(), Error> {
        self.caller.permit(Verb::Receive, queue)?;
        self.rooms.queues.attach(queue, consumer, sole).await
    }

    /// A consumer has gone, and another one may take its place at once.
    ///
    /// # Errors
    /// No such queue, or its leader doesn't answer in time.
    pub async fn detach(&self, queue: &str, consumer: &str) -> Result<(), Error> {
        // Other clients may come back under the same id.
        let for_good = self.caller.protocol == Protocol::Amqp;
        self.rooms.queues.detach(queue, consumer, for_good).await
    }

    /// Begins to move messages to another queue: the number of the redrive.
    ///
    /// # Errors
    /// No such queue, what can't be, or its leader doesn't answer in time.
    pub async fn start_redrive(&self, redrive: Redrive) -> Result<u64, Error> {
        let call = self.begin_redrive(&redrive).await?;
        let done = self.rooms.queues.start_redrive(redrive).await;
        call.done(done)
    }

    /// The same, to be followed.
    ///
    /// # Errors
    /// No such queue, what can't be, or its leader doesn't answer in time.
    pub async fn redrive(&self, redrive: Redrive) -> Result<Redriving, Error> {
        let call = self.begin_redrive(&redrive).await?;
        let done = self.rooms.queues.redrive(redrive).await;
        call.done(done)
    }

    /// Redrives of a queue: those that run, and the last ones that ended.
    ///
    /// # Errors
    /// No such queue, or its leader doesn't answer in time.
    pub async fn redrives(&self, queue: &str) -> Result<Vec<Task>, Error> {
        let call = self.caller.may(Verb::ListRedrives, queue)?;
        let done = self.rooms.queues.redrives(queue).await;
        call.done(done)
    }

    /// One redrive, as it stands.
    ///
    /// # Errors
    /// No such queue or redrive, or its leader doesn't answer in time.
    pub async fn describe_redrive(&self, queue: &str, number: u64) -> Result<Task, Error> {
        let call = self.caller.may(Verb::ListRedrives, queue)?;
        let done = self.rooms.queues.describe_redrive(queue, number).await;
        call.done(done)
    }

    /// Ends a redrive; what has been moved stays moved.
    ///
    /// # Errors
    /// No such queue or redrive, or its leader doesn't answer in time.
    pub async fn cancel_redrive(&self, queue: &str, number: u64) -> Result<Status, Error> {
        let detail = || format!("redrive={number}");
        let call = self.caller.may_with(Verb::CancelRedrive, queue, detail)?;
        let done = self.rooms.queues.cancel_redrive(queue, number).await;
        call.done(done)
    }

    /// Sends a request to a queue, and waits for its reply.
    ///
    /// # Errors
    /// As [`Session::send`]; too many wait on this node; no reply in time.
    pub async fn request(&self, request: Request) -> Result<Answer, Error> {
        let permitted = self.caller.check(Verb::Request, &request.queue);
        let answer = match permitted
            .and_then(|()| headers::check(self.caller.protocol, &request.message.headers))
        {
            Ok(()) => self.request_while_permitted(request).await,
            Err(error) => Err(error),
        };
        self.caller.done(Verb::Request, answer)
    }

    /// Takes a reply to wherever it is waited for.
    ///
    /// # Errors
    /// An address that is none, nobody who waits any more, or a node that can't be reached.
    pub async fn reply(&self, reply: Reply) -> Result<(), Error> {
        let permitted = self.may_reply(&reply.reply_to);
        let taken =
            match permitted.and_then(|()| headers::check(self.caller.protocol, &reply.headers)) {
                Ok(()) => self.rooms.queues.reply(reply).await,
                Err(error) => Err(error),
            };
        self.caller.done(Verb::Reply, taken)
    }

    async fn begin_redrive(&self, redrive: &Redrive) -> Result<Call<'_>, Error> {
        let detail = || format!("target={:?} dry_run={}", redrive.target, redrive.dry_run);
        let call = self.caller.may_with(Verb::Redrive, &redrive.queue, detail)?;
        call.admit(self.may_redrive(redrive).await)
    }

    /// An address that a node has given can't be guessed: whoever has it may reply to it.
    fn may_reply(&self, reply_to: &str) -> Result<(), Error> {
        self.caller.begin()?;
        match reply_to.strip_prefix("queue:") {
            Some(queue) => self.caller.permit_to(Verb::Reply, Right::Write, Kind::Queue, queue),
            None => Ok(()),
        }
    }
}
