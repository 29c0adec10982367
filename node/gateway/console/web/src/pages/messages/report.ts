// The result of a search.

export interface Step {
  time_ms: number | null;
  kind: keyof typeof STEPS;
  consumer: string;
  reason: string;
  error: string;
  /** The queue that the message came from or goes to; empty if unknown. */
  other_queue: string;
}

/** A message in one queue. It has another id in each queue. */
export interface Message {
  queue: string;
  id: string;
  state: 'available' | 'scheduled' | 'leased' | 'moving' | 'kept' | 'removed';
  is_tracked: boolean;
  steps: Step[];
  steps_omitted: number;
}

export interface Reader {
  kind: 'group' | 'subscription';
  name: string;
  next_offset: string;
  has_passed: boolean;
}

export interface FoundRecord {
  topic: string;
  partition: number;
  offset: string;
  is_stored: boolean;
  timestamp_ms: number | null;
  stream: string | null;
  readers: Reader[];
}

export interface Report {
  messages: Message[];
  records: FoundRecord[];
  warnings: string[];
}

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

export const isDeparture = (step?: Step): boolean =>
  step?.kind === 'dead_lettered' || step?.kind === 'redriven';
