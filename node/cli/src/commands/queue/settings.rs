//! The list of queue settings in the `--help` of `queue create` and `queue alter`.

pub(super) const SETTINGS: &str = "\
Settings (durations in milliseconds or with a unit: 30s, 7d; sizes in bytes or with a unit: 64MiB):
  lease_ms            lease duration of a received message (default 30000)
  delay_ms            delay before a message's first delivery (default 0)
  time_to_live_ms     dead-letter or drop messages older than this; -1: never (default); 0: deliver
                      only to consumers that are already waiting
  retention_ms        drop messages older than this, without dead-lettering; -1: never (default)
  length_max          maximum number of messages in the queue; -1: unlimited (default)
  length_counted      all (default) | waiting: leased messages do not count toward length_max
  bytes_max           maximum total size of the messages; -1: unlimited (default)
  limit_scope         stored (default) | ready: as in RabbitMQ, both limits count only bodies, and
                      no messages that are leased or that a waiting consumer can take
  overflow            reject (default) | drop-head | dead-letter-head | reject-dead-letter
  send_rate_max       maximum messages per second that each node accepts; 0: unlimited (default)
  send_rate_scope     queue (default) | group: send_rate_max applies to each message group
  purge_interval_ms   minimum time between two purges (default 0)
  purge_scope         waiting (default) | all: also purge leased messages and deduplication ids
  label.KEY           free-form text stored with the queue
  priority_max        highest message priority, up to 255 (default 0)
  priority_min        priorities below this count as 0 (default 0)
  priority_order      strict (default) | weighted: priority p gets p + 1 shares of the deliveries
  fair_groups         true: serve the message group with the fewest leased messages first (default
                      false); cannot be combined with fifo
  fifo                true: deliver each message group in order (default false)
  retroactive_delay   true: lowering a FIFO queue's delay_ms affects stored messages (default false)
  deduplication       explicit (default) | content: use the body as the id if a message has none
  deduplication_header
                      header to use as the deduplication id if a message has none
  deduplication_scope queue (default) | group: compare ids only within a message group
  deduplication_window_ms
                      time for which deduplication ids are retained (default 300000)
  schema_subject      refuse bodies that do not match this subject, see `kontiki schema`
  attempts_max        attempts before a message is dead-lettered or kept; 0: unlimited (default)
  attempts_counted    deliveries (default) | failures
  backoff_base_ms, backoff_factor, backoff_first_exponent, backoff_max_ms, backoff_jitter
                      redelivery delay after a failure (default: 100 ms, doubling up to 1 minute);
                      never below the base; factor 1: constant; base 0: no delay
  backoff.class.NAME  backoff for one error class: base=1000,factor=2,max=60000 (also
                      first_exponent=, jitter=) | reject | no-retry; up to 16 classes
  dead_letter         dead-letter queue for messages that cannot be delivered
  dead_letter_exchange, dead_letter_routing_key
                      exchange that routes dead letters instead, and their key (default: unchanged)
  rejected_may_return true: rejected messages may be dead-lettered to this queue (default false)
  single_active_consumer
                      true: deliver to only one consumer at a time (default false)
  consumer_timeout_ms remove a consumer without leases after this idle time (default 30000)
  exclusive           true: owned by its first consumer and deleted when it leaves (default false)
  auto_delete         true: delete the queue when its last consumer leaves (default false)
  expires_ms          delete the queue after it is unused for this long; -1: never (default)
  breaker_failure_rate, breaker_window_ms, breaker_min_attempts, breaker_open_ms,
  breaker_half_open_probes
                      circuit breaker: pause delivery if too many deliveries fail (default: off)
  in_flight_max       maximum number of leased messages (default 100000)
  track_ms            record each message's history for `kontiki where`, and keep it this long after
                      the message has left; 1s to 30d; 0: off (default), which deletes the history
  message_bytes_max, durability
                      same as for topics; see `kontiki topic create --help`";
