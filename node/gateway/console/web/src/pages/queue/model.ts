// Values and texts that the parts of a queue's page share.

import type { Message, Queue, QueueStats } from '../../generated/responses';

/** The messages that an action applies to. */
export interface Selection {
  /** A CEL expression; empty selects all. */
  filter: string;
  /** Set if the user has selected rows. */
  ids?: string[];
}

export const setting = (queue: Queue, name: string): string =>
  queue.settings.find((it) => it.name === name)?.value ?? '';

/** During an upgrade, a node of an older release can respond, without the newer counts. */
export const length = ({ available, leased, scheduled, moving, held, kept }: QueueStats): number =>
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
