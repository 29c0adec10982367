// Generated from the structs in src/views by `make generate`: do not edit.

export type Access = { has_logins: boolean, own_roles: Array<string>,
/**
 * The names of all roles; empty without `can.describe`.
 */
roles: Array<string>, can: AccessPermissions, };

export type AccessPermissions = { describe: boolean, alter: boolean, };

export type AddedRule = { number: string, existed: boolean, warning: string | null, };

/**
 * The point in time of a copy of the data.
 */
export type Age = { time_ms: number, age_s: number, };

export type Autopilot = { mode: 'off' | 'repair' | 'balance',
/**
 * Number of pinned shards, on all pages of the list.
 */
pinned: number,
/**
 * Running moves, then waiting ones. In each group, blocked moves come first.
 */
moves: Array<ReplicaMove>, moves_total: number, };

export type Backups = {
/**
 * Null if none is recorded.
 */
last: Age | null,
/**
 * Null if backups are not scheduled.
 */
age_max_s: number | null, is_overdue: boolean,
/**
 * The standby of a planned switch that was undone. Only a switch tells a primary of one.
 */
standby: string | null,
/**
 * The former primary of a promoted standby.
 */
promoted_from: string | null, };

export type Binding = { id: string, source: string, to: Target, key: string, is_nats: boolean, arguments: string, filter: string | null, is_suspended: boolean, can_unbind: boolean, owner: string | null, };

export type Cluster = { id: string, problems: Array<ClusterProblem>, nodes: Array<ClusterNode>, shards: number,
/**
 * Number of shards that have a leader and all their replicas.
 */
whole: number, };

export type ClusterNode = { name: number, notes: Array<Note>, client_address: string, version: string, leaders: number, replicas: number, disk: Disk | null, };

export type ClusterProblem = { level: Note['level'], text: string, advice: string, for_s: number,
/**
 * Whether the field `role` presents this problem.
 */
is_role: boolean, };

/**
 * The state of a cluster that does not accept writes from clients.
 */
export type ClusterRole = { "kind": "standby", primary: string,
/**
 * Null until the first backup is complete.
 */
data: Age | null, behind_max_s: number, is_behind: boolean, } | { "kind": "restoring", text: string, advice: string, } | { "kind": "fenced", text: string, advice: string, };

export type Connection = {
/**
 * The client's address.
 */
name: string, node: number, id: number, protocol: string, user: string | null, client_name: string | null, is_encrypted: boolean, age: number, bytes_in: number, bytes_out: number, };

export type ConnectionsPermissions = { see_all: boolean, close: boolean, };

export type ConnectionsView = {
/**
 * The number of rows that paging can reach.
 */
rows_max: number, protocols: { [key in string]: number }, silent: Array<number>, can: ConnectionsPermissions, rows: Array<Connection>,
/**
 * Total number of rows in the list, including those that do not match the search.
 */
total: number, found: number,
/**
 * The number of this page, out of `pages`.
 */
page: number, pages: number, };

export type Consumer = { name: string, address: string, protocol: string,
/**
 * Null if the leases do not name the consumer.
 */
leased: number | null, held_s: number | null,
/**
 * Null while the consumer is connected.
 */
seen_s: number | null, };

/**
 * A preview of bytes.
 */
export type Content = { format: ContentFormat, text: string,
/**
 * The stored size.
 */
bytes: number, is_truncated: boolean,
/**
 * The reason why a value that names a schema is shown as stored.
 */
problem?: string, };

export type ContentFormat = "text" | "json" | "decoded" | "hex";

export type Converter = { from: string, to: string, patch: Content, owner: string | null, };

export type CopyProgress = { node: number, sent_bytes: number, remaining_bytes: number | null, };

export type Decision = { is_allowed: boolean,
/**
 * The kind of login that the decision is for.
 */
login: 'password' | 'access-key' | 'token' | 'certificate', reason: string, };

export type DestinationSchema = { subject: string, version: number, format: 'Avro' | 'Json' | 'Protobuf',
/**
 * False if the destination validates plain JSON, which its consumers probably expect.
 */
is_automatic: boolean, };

export type Disk = { free: number, total: number, low: boolean, };

export type Exchange = { name: string, kind: string, alternate: string | null,
/**
 * Options such as `internal`.
 */
options: Array<string>,
/**
 * The number of all bindings from this exchange.
 */
bindings: number, };

export type ExchangePermissions = { bind: boolean, publish: boolean, delete: boolean, };

export type Expiring = { name: string, kind: 'topic' | 'queue' | 'event store',
/**
 * An estimate of the records or messages that are deleted when the period ends.
 */
expiring: number, also: Array<string>, };

export type Failed = { topic: string, queue: string,
/**
 * Null if the queue is hidden, or its leader did not report.
 */
count: number | null, };

/**
 * One kind of finding, and the objects that have it.
 */
export type Finding = { kind: string,
/**
 * The type of the objects.
 */
object: 'queue' | 'group' | 'subscription' | 'topic' | 'exchange' | 'transaction', title: string, advice: string,
/**
 * The objects with the highest counts.
 */
objects: Array<FindingObject>,
/**
 * Number of further objects.
 */
more: number, };

export type FindingObject = { name: string,
/**
 * Number of affected messages or records.
 */
count: number, text: string, clients: Array<string>, };

/**
 * A message in one queue. It has another id in each queue.
 */
export type FoundMessage = { queue: string, id: string, state: 'available' | 'scheduled' | 'leased' | 'moving' | 'kept' | 'removed', is_tracked: boolean, steps: Array<MessageStep>, steps_omitted: number, };

export type FoundRecord = { topic: string, partition: number, offset: string, is_stored: boolean, timestamp_ms: number | null,
/**
 * The stream of an event.
 */
stream: string | null, readers: Array<Reader>, };

/**
 * The end of a running grace period.
 */
export type Grace = { until_ms: number, remaining_s: number, };

export type Graph = { owner: string | null, exchanges: Array<Exchange>, bindings: Array<Binding>, has_more_sources: boolean, is_search_incomplete: boolean, can: ExchangePermissions, };

export type Group = { state: string, problems: Array<Problem>, assignor: string, member_count: number, members: Array<Member>,
/**
 * Null unless the lag of every partition is known.
 */
lag: number | null, oldest_s: number | null, partitions: ListPage<GroupPartition>,
/**
 * The failed records by topic; null unless this is a share group.
 */
failed: Array<Failed> | null,
/**
 * Whether the group has more partitions than `partitions` covers.
 */
is_truncated: boolean, can: GroupPermissions, };

export type GroupPartition = { topic: string, partition: number, committed: string | null, end: string | null, lag: number | null, oldest_s: number | null,
/**
 * The id of the member that the partition is assigned to.
 */
owner: string | null,
/**
 * In a share group, the queue that has the partition's waiting records.
 */
queue: string | null, };

export type GroupPermissions = { reset: boolean, delete: boolean, };

export type GroupRow = { name: string, notes: Array<Note>, state: string, members: number, lag: number | null, topics: Array<string>, more_topics: number, };

export type Groups = { silent: Array<number>,
/**
 * Whether the groups of all shards are listed.
 */
is_complete: boolean, rows: Array<GroupRow>,
/**
 * Total number of rows in the list, including those that do not match the search.
 */
total: number, found: number,
/**
 * The number of this page, out of `pages`.
 */
page: number, pages: number, };

/**
 * The preview of a header.
 */
export type Header = { name: string, value: Content | null, };

/**
 * Severity and a short text, such as `Cluster healthy`, `Standby` or `2 cluster problems`.
 */
export type Health = { level: Note['level'], text: string, };

export type History = {
/**
 * `dropped` if the memory limit may have removed values.
 */
state: 'recorded' | 'disabled' | 'dropped', start_ms: number, step_ms: number,
/**
 * The time between samples. It grows with the number of objects.
 */
interval_ms: number | null,
/**
 * The values of the metrics that apply to the object and that the user may see.
 */
series: Record<string, (number | null)[] | undefined>,
/**
 * Whether the totals cover only the objects that the user may describe.
 */
is_filtered: boolean, };

export type Holding = { count: number, kind: 'partitions' | 'leases' | 'offsets' | 'messages' | 'records', name: string, };

export type Holdings = { rows: Array<Holding>,
/**
 * The number of further holdings.
 */
omitted: number,
/**
 * The shards that did not respond.
 */
unavailable: Array<number>, };

/**
 * The rows of one page.
 */
export type ListPage<T> = { rows: Array<T>,
/**
 * Total number of rows in the list, including those that do not match the search.
 */
total: number, found: number,
/**
 * The number of this page, out of `pages`.
 */
page: number, pages: number, };

export type Member = { id: string, client: string, instance: string | null, host: string,
/**
 * Topics with their assigned partitions, such as `0-3, 7`.
 */
assignment: Array<[string, string]>, more_topics: number, };

export type Message = { id: string, offset: string | null, state: 'available' | 'leased' | 'scheduled' | 'moving' | 'kept',
/**
 * Whether a grace period holds the message, which is then scheduled without a time.
 */
is_held: boolean, sent_ms: number,
/**
 * The end of the lease or delay.
 */
until_ms: number | null, deliveries: number, failures: number, priority: number, group: string, key: Content | null, body: Content,
/**
 * These three are set in a dead letter.
 */
reason: string | null, origin: string | null, error: string | null, };

export type MessageDetail = { message: Message, headers: Array<Header>, };

/**
 * Dead letters with the same reason and origin.
 */
export type MessageGroup = { reason: string, origin: string, count: number, oldest_ms: number, newest_ms: number,
/**
 * The CEL expression that selects the group.
 */
filter: string, };

/**
 * Texts that do not apply to the kind of step are empty.
 */
export type MessageStep = { time_ms: number | null, kind: 'stored' | 'delivered' | 'released' | 'failed' | 'lease_expired' | 'rejected' | 'acknowledged' | 'dead_lettered' | 'redriven' | 'dropped' | 'purged', consumer: string, reason: string, error: string,
/**
 * The queue that the message came from or goes to; empty if unknown.
 */
other_queue: string, };

/**
 * A status badge.
 */
export type Note = { level: 'good' | 'notice' | 'warning' | 'critical' | 'plain', text: string, };

export type OffsetChange = { topic: string, partition: number, before: string | null, offset: string, lag_before: number, lag: number,
/**
 * Whether the requested offset was outside the partition, and became the nearest valid one.
 */
is_clamped: boolean, };

export type Overview = {
/**
 * The cluster summary; null if the user may not describe the cluster.
 */
cluster: Cluster | null,
/**
 * Null if the user may not describe the cluster.
 */
backups: Backups | null, grace: Grace | null,
/**
 * False on a standby and during a restore, whose topics and queues are not counted.
 */
has_data: boolean, topics: Totals, queues: QueueTotals, subscriptions: number,
/**
 * The queues with the most available messages.
 */
longest: Array<QueueRow>,
/**
 * The subscriptions with the highest lag.
 */
behind: Array<Subscription>, groups: number,
/**
 * The groups with the highest lag.
 */
lagging_groups: Array<GroupRow>, attention: Array<Finding>,
/**
 * Whether all statistics are known, so that an empty `attention` can be trusted.
 */
is_complete: boolean, silent: Array<number>, };

export type PartitionMove = {
/**
 * Empty if the user may not see the name.
 */
topic: string,
/**
 * Null for a queue.
 */
partition: number | null, from: number, to: number, status: string, size_bytes: number | null, copied_bytes: number | null, };

export type PartitionMoves = {
/**
 * Moves that are copying come first.
 */
moves: Array<PartitionMove>, total: number, };

export type Path = { steps: Array<PathStep>, is_truncated: boolean, destinations: number, has_hidden: boolean, filter_errors: number | null, };

export type PathStep = { source: string, to: Target, is_alternate: boolean, };

export type Peak = { name: string, peak: number, time_ms: number, latest: number | null, is_deleted: boolean, };

export type Peaks = { queues: Array<Peak>, groups: Array<Peak>, subscriptions: Array<Peak>,
/**
 * The bytes in use and their limit; null if the user may not describe the cluster.
 */
memory: [number, number] | null, dropped_ms: number | null, };

/**
 * A finding on its object's page.
 */
export type Problem = { level: Note['level'], text: string, advice: string, clients: Array<string>, };

export type Queue = { name: string, is_dead_letter: boolean, owner: string | null, grace: Grace | null, problems: Array<Problem>,
/**
 * Null if the queue's leader did not respond, like `redrives`.
 */
stats: QueueStats | null, flow: Rates | null, length_max: number | null, bytes_max: number | null, settings: Array<Setting>,
/**
 * Newest first.
 */
redrives: Array<Redrive> | null, can: QueuePermissions, };

export type QueueBinding = { id: string, exchange: string, key: string, has_conditions: boolean, };

export type QueueLinks = { sources: Array<string>, source_count: number, bindings: Array<QueueBinding>, has_more_bindings: boolean, };

export type QueuePermissions = { read: boolean, browse: boolean, redrive: boolean, write: boolean, alter: boolean, delete: boolean, };

export type QueueRow = { name: string, notes: Array<Note>, is_dead_letter: boolean, oldest_s: number | null, consumers: number | null, bytes: number | null, flow: Rates | null, available: number | null, leased: number | null, scheduled: number | null,
/**
 * Messages in transfer to another queue, including parked ones.
 */
moving: number | null,
/**
 * Expired messages that a grace period keeps. No other count includes them.
 */
held: number | null, };

export type QueueStats = { available: number, leased: number, scheduled: number, moving: number,
/**
 * Expired messages that a grace period keeps.
 */
held: number,
/**
 * Dead letters that have no target.
 */
kept: number, bytes: number,
/**
 * The figures that `length_max` and `bytes_max` limit.
 */
counted_messages: number | null, counted_bytes: number | null, oldest_s: number | null, consumers: number, active_consumer: string | null, created_ms: number, sent: number, delivered: number, acknowledged: number, leases_ended: number, moved: number, dropped: number, purged: number,
/**
 * The mean time from the last delivery to the acknowledgement.
 */
processing_ms: number | null, };

export type QueueTotals = { count: number, flow: Rates | null,
/**
 * All messages in dead-letter queues, and those that are stuck on their way to one.
 */
dead_letters: number | null, available: number | null, leased: number | null, scheduled: number | null,
/**
 * Messages in transfer to another queue, including parked ones.
 */
moving: number | null,
/**
 * Expired messages that a grace period keeps. No other count includes them.
 */
held: number | null, };

/**
 * Throughput per second. Record rates have one decimal, byte rates none.
 */
export type Rates = { records_in: number, bytes_in: number, records_out: number, bytes_out: number, };

export type ReadPermission = { read: boolean, };

export type Reader = { kind: 'group' | 'subscription', name: string, next_offset: string, has_passed: boolean, };

export type RecordsPart = {
/**
 * The number of records that a live scan has left out.
 */
skipped: number,
/**
 * The number of partitions that did not respond.
 */
unavailable: number,
/**
 * The number of records that were deleted before the scan reached them.
 */
deleted: number,
/**
 * The number of records from the start of an open transaction on.
 */
withheld: number, rows: Array<TopicRecord>,
/**
 * The number of records that this request examined.
 */
scanned: number,
/**
 * An estimate of the records that are left; null if unknown.
 */
remaining: number | null,
/**
 * The cursor of the next part; null at the end.
 */
next: string | null, };

export type Redrive = { number: string, status: 'running' | 'completed' | 'cancelling' | 'cancelled' | 'failed', is_active: boolean, dry_run: boolean,
/**
 * Null for the original queue of each message.
 */
target: string | null, started_ms: number, per_second: number, total: number, examined: number, moved: number, stranded: number, filter_errors: number, failure: string | null, };

export type ReplicaMove = { shard: number, from: Array<number>, to: Array<number>, reason: string, is_started: boolean, is_blocked: boolean, waits_for: string | null,
/**
 * The copies that the nodes in `to` are receiving.
 */
copies: Array<CopyProgress>, };

export type Report = { messages: Array<FoundMessage>, records: Array<FoundRecord>, warnings: Array<string>, };

export type Role = { name: string, is_built_in: boolean, users: number, rules: number, owner: string | null, };

export type Rule = {
/**
 * The rule in the syntax of the command line.
 */
name: string, number: string, allow: boolean,
/**
 * A rule with neither a user nor a role applies to everybody.
 */
user: string | null, role: string | null, rights: Array<string>, kind: string,
/**
 * A name, or a prefix followed by `*`.
 */
pattern: string, is_acl: boolean, owner: string | null, };

/**
 * The response of a route that takes the query parameter `cursor`.
 */
export type ScanPart<T> = { rows: Array<T>,
/**
 * The number of records that this request examined.
 */
scanned: number,
/**
 * An estimate of the records that are left; null if unknown.
 */
remaining: number | null,
/**
 * The cursor of the next part; null at the end.
 */
next: string | null, };

export type SchemaDefinition = { format: string, text: string, references: Array<SchemaReference>,
/**
 * Confluent's metadata and rules as JSON; empty if there are none.
 */
metadata: string, rule_set: string, };

export type SchemaReference = { name: string, subject: string, version: number, };

export type SchemaVersion = { version: number, id: number, label: string, format: string, is_deleted: boolean, created_ms: number,
/**
 * Null if the user may not read the schema.
 */
references: number | null, owner: string | null, };

export type SessionView = { version: string,
/**
 * The user's name; null without logins.
 */
user: string | null,
/**
 * Whether the user logged in through single sign-on.
 */
can_log_out: boolean,
/**
 * Whether the browser remembers a password for the console.
 */
has_password: boolean,
/**
 * The reason why message contents are unavailable.
 */
read_refusal: string | null,
/**
 * The reason why changes are unavailable.
 */
write_refusal: string | null,
/**
 * The reason why the cluster has no data to show: it is a standby, or is being restored.
 */
refusal: string | null, };

/**
 * A setting of a topic or queue.
 */
export type Setting = { name: string, value: string,
/**
 * The value after a reset. Only topics have it, where it depends on how they were created.
 */
default?: string, is_default: boolean, };

export type SettingDefinition = { name: string, description: string, default: string,
/**
 * The keywords that the setting accepts; none for a number or a name.
 */
choices: Array<string>, is_common: boolean, };

export type Shard = { name: string, notes: Array<Note>, leader: number | null, replicas: Array<Note>, partitions: number,
/**
 * The approximate size of one replica on disk.
 */
size_bytes: number | null, is_pinned: boolean, term: number, };

export type ShardsView = {
/**
 * Null if the user may not describe the cluster, or if the node knows no shards yet.
 */
autopilot: Autopilot | null, partition_moves: PartitionMoves, rows: Array<Shard>,
/**
 * Total number of rows in the list, including those that do not match the search.
 */
total: number, found: number,
/**
 * The number of this page, out of `pages`.
 */
page: number, pages: number, };

export type StoreRow = { name: string, owner: string | null, can: ReadPermission, };

export type StoredEvent = { stream: string, revision: string, position: string, id: string, type: string, time_ms: number, tags: Array<string>, data: Content, metadata: Content, };

export type Stores = { stores: Array<StoreRow>, default: string, };

export type StreamState = { status: 'not_found' | 'exists' | 'deleted' | 'tombstoned',
/**
 * The revision of the last event that was appended.
 */
revision: string | null,
/**
 * The revision and the time of the oldest visible event.
 */
first_revision: string | null, first_ms: number | null,
/**
 * The limits; null if they are not set.
 */
count_max: string | null, age_seconds_max: number | null, truncate_before: string | null, };

export type Subject = {
/**
 * The newest versions, newest first.
 */
versions: Array<SchemaVersion>, total: number, compatibility: string, mode: string, settings_owner: string | null, converters: Array<Converter>, can: ReadPermission, };

export type SubjectRow = { name: string, format: string,
/**
 * The number of live versions.
 */
versions: number, latest: number, created_ms: number, compatibility: string, };

export type Subscription = { name: string, notes: Array<Note>, pattern: string, behind: number | null, oldest_s: number | null,
/**
 * The node that the subscription's consumer is connected to.
 */
attached: number | null, is_feed: boolean, owner: string | null, };

export type Target = { "kind": "queue", "name": string } | { "kind": "topic", "name": string } | { "kind": "exchange", "name": string };

/**
 * The first rows of a list that has no pages.
 */
export type Top<T> = { rows: Array<T>, total: number, };

export type Topic = { partitions: number,
/**
 * The number of partitions whose leaders did not respond.
 */
unavailable: number, owner: string | null, grace: Grace | null, records: number | null, bytes: number | null, flow: Rates | null, silent: Array<number>, settings: Array<Setting>, can: TopicPermissions, };

export type TopicConsumers = { groups: Top<TopicGroup>, subscriptions: Top<TopicSubscription>, has_all_groups: boolean, };

export type TopicGroup = { name: string, state: string, members: number, lag: number | null, };

export type TopicPartition = { name: string, shard: number, leader: number | null, replicas: Array<number>, start: string | null, end: string | null, records: number | null, bytes: number | null, };

export type TopicPermissions = { read: boolean, write: boolean, add_partitions: boolean, alter: boolean, delete: boolean, };

export type TopicRecord = { partition: number, offset: string, time_ms: number, key: Content | null,
/**
 * Null is a tombstone.
 */
value: Content | null,
/**
 * Only on the page of one record.
 */
headers?: Array<Header>, };

export type TopicRow = { name: string, partitions: number, records: number | null, bytes: number | null, flow: Rates | null, };

export type TopicSubscription = { name: string, pattern: string, lag: number | null, };

export type Totals = { count: number, flow: Rates | null, };

export type Transaction = { id: string,
/**
 * The idempotency key or the transactional id; may be empty.
 */
name: string, is_kafka: boolean, state: 'open' | 'prepared' | 'committing' | 'aborting' | 'committed' | 'aborted', started_ms: number, age: number,
/**
 * Whether the broker has a finding on the transaction.
 */
is_stalled: boolean,
/**
 * The seconds until an open transaction is aborted.
 */
timeout: number | null, shards: Array<number>,
/**
 * Null if they were not read.
 */
holdings: Holdings | null, can: TransactionPermissions, };

export type TransactionPermissions = { decide: boolean, };

export type Unfinished = { list: ListPage<Transaction>, is_truncated: boolean,
/**
 * The shards that did not respond.
 */
unavailable: Array<number>, };

export type User = { name: string, is_stored: boolean, is_file_administrator: boolean, roles: Array<string>, is_disabled: boolean, has_password: boolean,
/**
 * `local`, `external` or `unknown`; null for a name that is not stored.
 */
origin: 'local' | 'external' | 'unknown' | null, access_keys: number,
/**
 * Null if the nodes' defaults apply.
 */
limits: UserLimits | null,
/**
 * Null if the viewer may not see the user's connections.
 */
connections: number | null, };

/**
 * Limits on each node; 0 is unlimited.
 */
export type UserLimits = { connections: number, requests_per_s: number, bytes_per_s: number, };

export type UserView = {
/**
 * Whether a restore or an import left a password that nothing matches.
 */
has_lost_password: boolean,
/**
 * Each virtual host, with its patterns.
 */
permissions: [string, Record<string, string> | null][],
/**
 * The owners of those permissions that have one, by virtual host.
 */
owners: { [key in string]: string }, silent: Array<number>, name: string, is_stored: boolean, is_file_administrator: boolean, roles: Array<string>, is_disabled: boolean, has_password: boolean,
/**
 * `local`, `external` or `unknown`; null for a name that is not stored.
 */
origin: 'local' | 'external' | 'unknown' | null, access_keys: number,
/**
 * Null if the nodes' defaults apply.
 */
limits: UserLimits | null,
/**
 * Null if the viewer may not see the user's connections.
 */
connections: number | null, };

/**
 * The data of one console page, plus the fields that every response has.
 */
export type ViewResponse<T> = { node: number,
/**
 * The cluster's health; null if the user may not describe the cluster.
 */
health: Health | null,
/**
 * Null for an ordinary cluster, and if the user may not describe the cluster.
 */
role: ClusterRole | null, } & T;
