// The node, the user and the available features, shared by all pages.

import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { Note } from './components/text';

/** The point in time of a copy of the data. */
export interface Age {
  time_ms: number;
  age_s: number;
}

export interface Standby {
  kind: 'standby';
  primary: string;
  /** Null until the first backup is complete. */
  data: Age | null;
  behind_max_s: number;
  is_behind: boolean;
}

export interface Session {
  node: number;
  version: string;
  /** Null without logins. */
  user: string | null;
  /** Whether the user logged in through single sign-on. */
  can_log_out: boolean;
  /** Whether the browser remembers a password for the console. */
  has_password: boolean;
  /** Null if the user may not describe the cluster. */
  health: Note | null;
  /** The reason why message contents are unavailable. */
  read_refusal: string | null;
  /** The reason why changes are unavailable. */
  write_refusal: string | null;
  /** Set if the cluster accepts no writes, and the user may describe it. */
  role?: Standby | { kind: 'restoring' | 'fenced'; text: string; advice: string } | null;
  /** The reason why the cluster has no data to show. */
  refusal?: string | null;
}

/** The session is undefined until the first response. A stale session is the last known one. */
export const SessionContext = createContext<{ session?: Session; isStale: boolean }>({
  isStale: false,
});

export const useSession = (): { session?: Session; isStale: boolean } => useContext(SessionContext);
