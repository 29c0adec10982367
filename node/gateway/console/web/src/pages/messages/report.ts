// The steps in a message's history.

import type { MessageStep } from '../../generated/responses';
/** The title and the level of each kind of step. */
export const STEPS = {
  stored: ['Stored', 'notice'],
  delivered: ['Delivered', 'notice'],
  released: ['Released', 'notice'],
  failed: ['Failed', 'warning'],
  lease_expired: ['Lease expired', 'warning'],
  rejected: ['Rejected', 'critical'],
  acknowledged: ['Acknowledged', 'good'],
  dead_lettered: ['Dead-lettered', 'critical'],
  redriven: ['Redriven', 'notice'],
  dropped: ['Dropped', 'critical'],
  purged: ['Purged', 'critical'],
} as const;

export const isDeparture = (step?: MessageStep): boolean =>
  step?.kind === 'dead_lettered' || step?.kind === 'redriven';
