// Types and values that the parts of a topic's page share.

import type { RecordsPart, Topic } from '../../generated/responses';

export interface TopicProps {
  name: string;
  topic: Topic;
}

/** The data that a scan could not read. */
export type Omitted = Partial<Pick<RecordsPart, 'unavailable' | 'deleted' | 'withheld'>>;

/** Reading the sizes of thousands of partitions is costly. */
export const SIZES_INTERVAL_MS = 5_000;

/** Formats an offset, which may exceed the integers that a number can hold. */
export const offsetText = (offset: string): string => BigInt(offset).toLocaleString('en');
