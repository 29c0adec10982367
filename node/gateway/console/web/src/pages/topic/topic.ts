// The responses of the topic's routes.

import type { Owned } from '../../components/owner';
import type { ScanPart } from '../../components/scan';
import type { Setting } from '../../components/settings';
import type { Grace, Rates, TopicRecord } from '../../generated/responses';

export interface Topic extends Owned {
  grace: Grace | null;
  partitions: number;
  /** The number of partitions whose leaders did not respond. */
  unavailable: number;
  records: number | null;
  bytes: number | null;
  flow: Rates | null;
  silent: number[];
  settings: Setting[];
  can: Record<'read' | 'write' | 'add_partitions' | 'alter' | 'delete', boolean>;
}

export interface TopicProps {
  name: string;
  topic: Topic;
}

/** The data that a scan could not read: `browse::Omitted`. */
export interface Omitted {
  /** Partitions. */
  unavailable?: number;
  /** Records that were deleted before the scan reached them. */
  deleted?: number;
  /** Records from the start of an open transaction on. */
  withheld?: number;
}

export interface RecordsPart extends ScanPart<TopicRecord>, Omitted {
  /** The number of records that a live scan has left out. */
  skipped: number;
}

/** Reading the sizes of thousands of partitions is costly. */
export const SIZES_INTERVAL_MS = 5_000;

/** Formats an offset, which may exceed the integers that a number can hold. */
export const offsetText = (offset: string): string => BigInt(offset).toLocaleString('en');
