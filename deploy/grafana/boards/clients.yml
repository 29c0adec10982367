title: Clients
about: Client requests, connections, memory use and transactions, with the reasons for rejections.
panels:
  - row: Requests
  - title: Requests by protocol
    unit: reqps
    about: Completed client requests by protocol. The console counts as http.
    queries: {"{{protocol}}": 'sum by (protocol) (@rate(kontiki_broker_requests_total{@}))'}
  - title: Requests
    unit: reqps
    about: Rate of the 10 most frequent request types. A sudden change indicates a change in client behavior.
    queries: {"{{verb}}": 'topk(10, sum by (verb) (@rate(kontiki_broker_requests_total{@})))'}
  - title: Requests by outcome
    unit: reqps
    about: Completed client requests by outcome. Most should be ok. docs/reference/errors.md describes the other outcomes.
    queries: {"{{outcome}}": 'sum by (outcome) (@rate(kontiki_broker_requests_total{@}))'}
  - row: Failures
  - title: Unsuccessful requests
    unit: reqps
    empty: None
    about: >-
      Unsuccessful requests by outcome. Should be close to 0. docs/reference/errors.md describes each outcome and how
      clients should handle it.
    queries: {"{{outcome}}": 'sum by (outcome) (@rate(kontiki_broker_requests_total{@, outcome!="ok"})) > 0'}
    runbook: failing-requests
  - title: Server error rate
    unit: percentunit
    empty: None
    about: Share of requests that failed with a server-side error, by node. Should be below 1%.
    queries:
      "{{instance}}": >-
        sum by (instance) (@rate(kontiki_broker_requests_total{@, outcome=~"unavailable|unknown|internal"}))
        / sum by (instance) (@rate(kontiki_broker_requests_total{@}))
    red: 0.05
    runbook: failing-requests
  - title: Throttled requests
    unit: percentunit
    empty: None
    about: >-
      Share of requests rejected because a limit was reached. Should be 0. Raise the limit or reduce the
      client's request rate.
    queries:
      "{{verb}}": >-
        sum by (verb) (@rate(kontiki_broker_requests_total{@, outcome="throttled"}))
        / sum by (verb) (@rate(kontiki_broker_requests_total{@})) > 0
    red: 0.05
    runbook: throttled-requests
  - title: Denied requests and logins
    unit: reqps
    empty: None
    about: >-
      Requests that no access rule allows, and logins with an invalid password or token. Should be 0. See the
      audit log for details.
    queries:
      "{{verb}}": 'sum by (verb) (@rate(kontiki_broker_requests_total{@, outcome="denied"})) > 0'
      login: 'sum(rate(kontiki_access_logins_total{@, outcome="refused"}[@])) > 0'
    red: 0.1
    runbook: denied-access
  - title: Dropped audit log entries
    unit: cps
    about: >-
      Denied logins and requests that were not logged because they exceeded the audit log's rate limit. Should
      be 0. Identify their source.
    queries: {"{{instance}}": 'rate(kontiki_access_audit_dropped_total{@}[@])'}
    runbook: denied-access
  - row: Topic traffic
  - title: Topic throughput
    unit: recps
    about: Records written to and read from topics. A sudden drop to 0 indicates that a client has stopped.
    queries:
      written: 'sum(rate(kontiki_broker_produced_records_total{@}[@]))'
      read: 'sum(@rate(kontiki_topic_fetched_records_total{@}))'
  - title: Record throughput
    unit: binBps
    about: Bytes of record batches produced to and fetched from topics. Compare with the network bandwidth.
    queries:
      produced: 'sum(rate(kontiki_broker_produced_bytes_total{@}[@]))'
      fetched: 'sum(rate(kontiki_broker_fetched_bytes_total{@}[@]))'
  - title: Produce latency (p99)
    unit: s
    about: 99th percentile of produce request latency, by node. If one node is slower than the others, check its disk.
    queries:
      "{{instance}}": >-
        histogram_quantile(0.99, sum by (le, instance) (rate(kontiki_broker_produce_seconds_bucket{@}[@])))
    red: 0.25
    runbook: slow-writes
  - title: Pending fetches
    unit: short
    about: Fetch requests that are waiting for new records. A high number is normal and inexpensive.
    queries: {"{{instance}}": 'kontiki_broker_fetch_waiting{@}'}
  - row: Connections and limits
  - title: Limit usage
    unit: percentunit
    about: The highest usage of each limit that can stop producers. Should stay below 80%.
    queries: {"{{limit}}": 'max by (limit) (kontiki_broker_limit_usage_ratio{@})'}
    red: 0.8
    runbook: limits
  - title: Connections
    unit: short
    about: Open connections per listener. A sudden drop indicates a client or network failure.
    queries: {"{{listener}}": 'sum by (listener) (kontiki_connections{@})'}
  - title: New connections
    unit: cps
    about: >-
      Accepted connections per second. Should be close to 0. A high rate indicates a client that connects for
      each request instead of reusing its connection.
    queries: {"{{listener}}": 'sum by (listener) (rate(kontiki_connections_accepted_total{@}[@]))'}
  - title: Rejected connections
    unit: cps
    empty: None
    about: >-
      Connections closed on arrival, per listener. Should be 0. Raise the listener's connections_max, add
      memory, or add nodes.
    queries: {"{{listener}}": 'sum by (listener) (rate(kontiki_connections_refused_total{@}[@])) > 0'}
    runbook: client-memory
  - title: Client memory usage
    unit: percentunit
    about: Share of each node's client memory limit in use. Producers may use up to 50%, and connections 75%.
    queries:
      "{{instance}}": 'kontiki_broker_client_memory_bytes{@} / kontiki_broker_client_memory_limit_bytes{@}'
    red: 0.5
    runbook: client-memory
  - title: Client memory rejections
    unit: cps
    about: >-
      Requests, streams and connections rejected because client memory is low, and calls terminated because
      the client did not read its responses. Should be 0.
    queries:
      rejected: 'sum(rate(kontiki_broker_client_memory_refused_total{@}[@]))'
      terminated: 'sum(rate(kontiki_broker_client_memory_unread_ended_total{@}[@]))'
    runbook: client-memory
  - row: Units of work and transactions
  - title: Transactions
    unit: cps
    about: >-
      Units of work and Kafka transactions, by outcome. Occasional aborts and duplicates are normal. Timeouts
      indicate that a client has failed or is too slow.
    queries: {"{{kind}} {{outcome}}": 'sum by (kind, outcome) (rate(kontiki_broker_transactions_total{@}[@]))'}
  - title: Commit latency (p99)
    unit: s
    empty: No commits
    about: 99th percentile of the time to commit a unit of work or a Kafka transaction.
    queries:
      "{{kind}}": >-
        histogram_quantile(0.99, sum by (le, kind) (rate(kontiki_broker_transaction_commit_seconds_bucket{@}[@])))
    red: 0.25
    runbook: slow-writes
  - title: Oldest transaction
    unit: s
    about: >-
      Age of the oldest unfinished transaction, normally a few seconds at most. An old transaction can block
      consumers, and a prepared one never times out.
    queries: {age: 'max(kontiki_broker_transaction_oldest_seconds{@})'}
    red: 900
    runbook: old-transactions
  - title: Unfinished transactions
    unit: short
    about: >-
      Transactions in progress, and prepared units of work that wait for a decision. Neither should keep
      growing.
    queries:
      open: 'sum(kontiki_broker_transactions_open{@})'
      prepared: 'sum(kontiki_broker_transactions_prepared{@})'
    runbook: old-transactions
