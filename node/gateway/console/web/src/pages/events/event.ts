// An event, as the routes `events` and `stream/events` return it.

import type { Content } from '../../components/message';

export interface StoredEvent {
  stream: string;
  revision: string;
  position: string;
  id: string;
  type: string;
  time_ms: number;
  tags: string[];
  data: Content;
  metadata: Content;
}
