// The queue's charts, consumers, and links to the objects that it exchanges messages with.

import type { ComponentChildren, VNode } from 'preact';
import { useApi } from '../../api';
import { HistoryCharts } from '../../components/chart';
import { Loaded, Section } from '../../components/page';
import { type Column, Table } from '../../components/table';
import { Facts, Name } from '../../components/text';
import { count, time, UNKNOWN } from '../../format';
import type { Queue, QueueBinding, QueueLinks } from '../../generated/responses';
import { Consumers } from './consumers';
import { setting } from './model';
import { Redrives } from './redrives';

/** The node reads the settings of all queues to find the sources. */
const LINKS_INTERVAL_MS = 30_000;

const BINDING_COLUMNS: Column<QueueBinding>[] = [
  { title: 'Exchange', cell: (it) => <Name name={it.exchange} page="/exchange" /> },
  { title: 'Key', cell: (it) => (it.key ? <Name name={it.key} /> : UNKNOWN) },
  { title: 'Conditions', cell: (it) => (it.has_conditions ? 'Headers or filter' : UNKNOWN) },
];

function Delivery({ queue: { stats } }: { queue: Queue }): VNode {
  const { active_consumer: active, processing_ms: processing } = stats ?? {};
  return (
    <Section title="Deliveries">
      <Facts
        facts={[
          ['Active consumer', active ? <Name name={active} /> : undefined],
          [
            'Mean processing time',
            typeof processing === 'number' ? `${count(processing)} ms` : UNKNOWN,
          ],
          ['Totals since', time(stats?.created_ms)],
          ['Sent', count(stats?.sent)],
          ['Delivered', count(stats?.delivered)],
          ['Acknowledged', count(stats?.acknowledged)],
          ['Expired leases', count(stats?.leases_ended)],
          ['Moved to other queues', count(stats?.moved)],
          ['Dropped', count(stats?.dropped)],
          ['Purged', count(stats?.purged)],
        ]}
      />
    </Section>
  );
}

function deadLetterTarget(queue: Queue): ComponentChildren {
  const [target, exchange] = [
    setting(queue, 'dead_letter'),
    setting(queue, 'dead_letter_exchange'),
  ];
  if (target) return <Name name={target} page="/queue" />;
  if (!exchange) return 'Nowhere: they are dropped';
  return (
    <>
      Exchange <Name name={exchange} page="/exchange" />
    </>
  );
}

function Sources({ links: { sources, source_count } }: { links: QueueLinks }): VNode {
  return (
    <ul class="queue-sources">
      {sources.map((name) => (
        <li key={name}>
          <Name name={name} page="/queue" />
        </li>
      ))}
      {source_count > sources.length && <li>and {count(source_count - sources.length)} more</li>}
    </ul>
  );
}

function Routing({ queue }: { queue: Queue }): VNode {
  const { name } = queue;
  const state = useApi<QueueLinks>('queue/links', { name }, { intervalMs: LINKS_INTERVAL_MS });
  const subject = setting(queue, 'schema_subject');
  return (
    <Section title="Routing">
      <Loaded state={state}>
        {(links) => (
          <>
            <Facts
              facts={[
                ['Dead letters go to', deadLetterTarget(queue)],
                [
                  'Dead letters come from',
                  links.source_count ? <Sources links={links} /> : undefined,
                ],
                ['Schema', subject ? <Name name={subject} page="/schema" /> : undefined],
              ]}
            />
            <Table
              label="Bindings"
              columns={BINDING_COLUMNS}
              rows={links.bindings}
              rowKey={(binding) => binding.id}
              empty="No exchange is bound to this queue."
            />
            {links.has_more_bindings && (
              <p class="hint">Only the first {links.bindings.length} bindings are shown.</p>
            )}
          </>
        )}
      </Loaded>
    </Section>
  );
}

export function Overview({ queue }: { queue: Queue }): VNode {
  return (
    <>
      <Consumers name={queue.name} />
      <Section title="History">
        <HistoryCharts kind="queue" name={queue.name} />
      </Section>
      <div class="pair">
        <Delivery queue={queue} />
        <Routing queue={queue} />
      </div>
      <Redrives queue={queue} />
    </>
  );
}
