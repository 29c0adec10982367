// The node, the user and the available features, shared by all pages.

import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { Note } from './components/text';

export interface Session {
  node: number;
  version: string;
  /** Null without logins. */
  user: string | null;
  /** Whether the user logged in through single sign-on. */
  can_log_out: boolean;
  /** Null if the user may not describe the cluster. */
  health: Note | null;
  /** The reason why message contents are unavailable. */
  read_refusal: string | null;
  /** The reason why changes are unavailable. */
  write_refusal: string | null;
}

/** The session is undefined until the first response. A stale session is the last known one. */
export const SessionContext = createContext<{ session?: Session; isStale: boolean }>({
  isStale: false,
});

export const useSession = (): { session?: Session; isStale: boolean } => useContext(SessionContext);
