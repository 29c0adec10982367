// Browses the records of a topic.

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { type Scan, ScanProgress, useScan } from '../../components/scan';
import type { RecordsPart, TopicRecord } from '../../generated/responses';
import { href, useQuery } from '../../router';
import { Live } from './live';
import { RecordDialog } from './record';
import { SearchForm, type Selection, useSelection } from './search';
import { RecordTable } from './table';
import type { TopicProps } from './topic';

const ROWS_MAX = 500;
/** The number of partitions that the node reads together: `browse::PARTITIONS_MAX`. */
const PARTITIONS_MAX = 200;

interface ResultsProps {
  name: string;
  selection: Selection;
  /** Whether several partitions are read. The records of one are ordered by offset, not time. */
  isMerged: boolean;
}

function Results({ name, selection, isMerged }: ResultsProps): VNode {
  const { from = 'newest', key, text, filter } = selection;
  const direction = from === 'newest' ? -1 : 1;
  // The scan also has the other fields of its latest part.
  const scan: Scan<TopicRecord> & Partial<RecordsPart> = useScan<TopicRecord>(
    'topic/records',
    { name, ...selection },
    { merge: (rows, more) => [...rows, ...more].slice(-ROWS_MAX) },
  );
  const rows = [...scan.rows];
  if (isMerged) rows.sort((one, other) => direction * (one.time_ms - other.time_ms));
  const empty = (): VNode | string => {
    if (scan.isRunning) return <span class="loading">Reading…</span>;
    if (scan.next !== null || scan.unavailable || scan.withheld) return 'No records found so far.';
    if (filter) return 'No record matches. A filter that names a missing field does not match.';
    if (key || text || from === 'offset' || from === 'time') return 'No record matches.';
    return (
      <>
        No records. Send one here, or with <code>kontiki produce {name}</code>.
      </>
    );
  };
  return (
    <>
      <ScanProgress scan={scan} />
      {rows.length === ROWS_MAX && <p class="hint">Showing the {ROWS_MAX} found last.</p>}
      <RecordTable rows={rows} omitted={scan} empty={empty()} />
    </>
  );
}

/** `changes` counts the user's changes to the records. Each one restarts the scan. */
export function Records({ name, topic, changes }: TopicProps & { changes: number }): VNode {
  const selection = useSelection();
  const { record } = useQuery();
  const [repeats, setRepeats] = useState(0);
  if (!topic.can.read) {
    return <p class="empty">Viewing records requires permission to read the topic.</p>;
  }
  const partitions = selection.partition ? 1 : topic.partitions;
  const isLive = selection.from === 'live';
  return (
    <>
      <SearchForm
        selection={selection}
        partitions={topic.partitions}
        onRepeat={() => setRepeats(repeats + 1)}
      />
      {partitions > PARTITIONS_MAX && (
        <p class="caution">
          {isLive
            ? `Only the first ${PARTITIONS_MAX} partitions are followed.`
            : `Partitions are read in groups of ${PARTITIONS_MAX}, one group after the other.`}{' '}
          Enter a partition to see a later one.
        </p>
      )}
      {isLive ? (
        <Live key={href(String(repeats), selection)} params={{ name, ...selection }} />
      ) : (
        <Results
          key={`${changes} ${repeats}`}
          name={name}
          selection={selection}
          isMerged={partitions > 1}
        />
      )}
      {record && (
        <RecordDialog
          key={record}
          name={name}
          address={record}
          uncommitted={selection.uncommitted}
        />
      )}
    </>
  );
}
