// The node, the user and the available features, shared by all pages.

import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { ClusterRole, SessionView, ViewResponse } from './generated/responses';

export type Standby = Extract<ClusterRole, { kind: 'standby' }>;
export type Session = ViewResponse<SessionView>;

/** The session is undefined until the first response. A stale session is the last known one. */
export const SessionContext = createContext<{ session?: Session; isStale: boolean }>({
  isStale: false,
});

export const useSession = (): { session?: Session; isStale: boolean } => useContext(SessionContext);
