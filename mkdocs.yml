# The manual as a site; `make docs` builds it. The examples run in the order of `nav`.
site_name: Kontiki
use_directory_urls: false
exclude_docs: node_modules/
hooks: [tests/docs/hooks.py]
extra_css: [assets/site.css]

theme:
  name: material
  font: false
  features:
    - content.code.copy
    - navigation.footer
    - navigation.prune
    - navigation.sections
    - navigation.tabs
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default }
    - { media: "(prefers-color-scheme: dark)", scheme: slate }

# With `offline` and its polyfill, search also works in pages that are opened as files.
plugins:
  - offline
  - search:
      separator: '[\s\-.,:=()"]+'
extra:
  polyfills: [assets/iframe-worker.js]

markdown_extensions:
  - toc:
      permalink: true
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }
  - pymdownx.highlight:
      # The manual's `console` blocks are commands without a prompt.
      extend_pygments_lang: [{ name: console, lang: sh }]
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format

# The build is strict, so each of these fails it.
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

nav:
  - Start:
      - README.md
      - start/install.md
      - start/tutorial.md
  - Concepts:
      - concepts/overview.md
      - concepts/guarantees.md
      - concepts/patterns.md
      - concepts/performance.md
  - Build applications:
      - applications/topics.md
      - applications/groups.md
      - applications/subscriptions.md
      - applications/queues.md
      - applications/exchanges.md
      - applications/events.md
      - applications/schemas.md
      - applications/tracking.md
      - applications/tracing.md
      - applications/webhooks.md
      - applications/stream-processing.md
      - applications/past-state.md
      - applications/testing.md
      - Clients:
          - clients/python.md
          - clients/rust.md
          - clients/grpc.md
          - clients/kafka.md
          - clients/amqp.md
          - clients/sqs.md
          - clients/sns.md
          - clients/kurrentdb.md
  - Migrate:
      - migrate/kafka.md
      - migrate/rabbitmq.md
      - migrate/sqs-kurrentdb.md
  - Operate:
      - operate/cluster.md
      - operate/kubernetes.md
      - operate/configuration.md
      - operate/simulate.md
      - operate/monitoring.md
      - operate/scale.md
      - operate/backup.md
      - operate/recover.md
      - operate/standby.md
      - operate/upgrade.md
      - operate/security.md
      - operate/encryption.md
      - operate/erasure.md
      - operate/console.md
      - operate/console-access.md
      - operate/diagnose.md
      - operate/cli.md
      - operate/apply.md
  - Runbooks:
      - runbooks/README.md
      - runbooks/backup-old.md
      - runbooks/certificate.md
      - runbooks/client-memory.md
      - runbooks/clock.md
      - runbooks/compaction-failing.md
      - runbooks/consumers-behind.md
      - runbooks/damaged-batches.md
      - runbooks/dead-letters.md
      - runbooks/denied-access.md
      - runbooks/disk-space.md
      - runbooks/failing-requests.md
      - runbooks/halted-shard.md
      - runbooks/limits.md
      - runbooks/links.md
      - runbooks/lost-quorum.md
      - runbooks/missing-replicas.md
      - runbooks/mixed-versions.md
      - runbooks/node-down.md
      - runbooks/node-not-ready.md
      - runbooks/unfit-node.md
      - runbooks/old-transactions.md
      - runbooks/panic.md
      - runbooks/shards-without-leader.md
      - runbooks/slow-writes.md
      - runbooks/throttled-requests.md
      - runbooks/unstable-leaders.md
      - runbooks/waiting-messages.md
  - Reference:
      - reference/commands.md
      - reference/settings.md
      - reference/topic-settings.md
      - reference/queue-settings.md
      - reference/errors.md
      - reference/metrics.md
      - reference/dashboards.md
      - reference/limits.md
      - reference/glossary.md
      - Applications:
          - reference/guarantees.md
          - reference/topics.md
          - reference/groups.md
          - reference/subscriptions.md
          - reference/queues.md
          - reference/exchanges.md
          - reference/events.md
          - reference/schemas.md
          - reference/tracking.md
          - reference/tracing.md
          - reference/webhooks.md
          - reference/chaos.md
      - Clients and protocols:
          - reference/compatibility.md
          - reference/python.md
          - reference/rust.md
          - reference/grpc.md
          - reference/grpc-channels.md
          - reference/kafka.md
          - reference/kafka-tools.md
          - reference/share-groups.md
          - reference/amqp.md
          - reference/rabbitmq-management.md
          - reference/sqs.md
          - reference/sns.md
          - reference/kurrentdb.md
          - reference/headers.md
      - Operations:
          - reference/platforms.md
          - reference/releases.md
          - reference/cluster.md
          - reference/kubernetes.md
          - reference/configuration.md
          - reference/scale.md
          - reference/backup.md
          - reference/grace.md
          - reference/recover.md
          - reference/security.md
          - reference/encryption.md
          - reference/console.md
          - reference/diagnose.md
          - reference/discards.md
          - reference/cli.md
          - reference/apply.md
          - reference/links.md
          - reference/sizing.md
          - reference/availability.md
  - Internals:
      - internals/README.md
      - internals/replication.md
      - internals/storage.md
      - internals/cluster.md
      - internals/routing.md
      - internals/queues.md
      - internals/share-groups.md
      - internals/leader-memory.md
      - internals/moves.md
      - internals/compaction.md
      - internals/transactions.md
      - internals/events.md
      - internals/schemas.md
      - internals/tracking.md
      - internals/growth.md
      - internals/exchanges.md
      - internals/encryption.md
      - internals/backup.md
      - internals/links.md
      - internals/console.md
      - internals/costs.md
      - internals/failures.md
      - internals/tests.md
