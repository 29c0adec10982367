// The responses of the routes in `views/queue`.

import type { Owned } from '../../components/owner';
import type { Setting } from '../../components/settings';
import type { Grace, Message, Problem, Rates } from '../../generated/responses';

export interface Stats {
  available: number;
  leased: number;
  scheduled: number;
  moving: number;
  /** Expired messages that a grace period keeps. */
  held: number;
  /** Dead letters that have no target. 0.3.0 omits it. */
  kept?: number;
  bytes: number;
  /** The figures that `length_max` and `bytes_max` limit. */
  counted_messages: number | null;
  counted_bytes: number | null;
  oldest_s: number | null;
  consumers: number;
  active_consumer: string | null;
  created_ms: number;
  sent: number;
  delivered: number;
  acknowledged: number;
  leases_ended: number;
  moved: number;
  dropped: number;
  purged: number;
  /** The mean time from the last delivery to the acknowledgement. */
  processing_ms: number | null;
}

export interface Redrive {
  number: string;
  status: 'running' | 'completed' | 'cancelling' | 'cancelled' | 'failed';
  is_active: boolean;
  dry_run: boolean;
  /** Null: the original queue of each message. */
  target: string | null;
  started_ms: number;
  per_second: number;
  total: number;
  examined: number;
  moved: number;
  stranded: number;
  filter_errors: number;
  failure: string | null;
}

export interface Queue extends Owned {
  name: string;
  is_dead_letter: boolean;
  problems: Problem[];
  grace: Grace | null;
  /** Null if the queue's leader did not respond, like `redrives`. */
  stats: Stats | null;
  flow: Rates | null;
  length_max: number | null;
  bytes_max: number | null;
  settings: Setting[];
  /** Newest first. */
  redrives: Redrive[] | null;
  can: Record<'read' | 'write' | 'alter' | 'delete' | 'browse' | 'redrive', boolean>;
}

/** The messages that an action applies to. */
export interface Selection {
  /** A CEL expression; empty selects all. */
  filter: string;
  /** Set if the user has selected rows. */
  ids?: string[];
}

export const setting = (queue: Queue, name: string): string =>
  queue.settings.find((it) => it.name === name)?.value ?? '';

export const length = ({ available, leased, scheduled, moving, held, kept }: Stats): number =>
  available + leased + scheduled + moving + (held ?? 0) + (kept ?? 0);

export const stateText = ({ state, is_held }: Message): string => (is_held ? 'held' : state);

const REASONS = new Map([
  ['', 'Not a dead letter'],
  ['rejected', 'Rejected'],
  ['expired', 'Expired'],
  ['maxlen', 'Queue full'],
  ['delivery_limit', 'Attempts exhausted'],
]);

export const reasonText = (reason: string): string => REASONS.get(reason) ?? reason;
