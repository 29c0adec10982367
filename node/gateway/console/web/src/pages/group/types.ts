// The response of `/api/group`.

import type { Problem } from '../../components/problems';
import type { ListPage } from '../../components/table';

export interface Member {
  id: string;
  client: string;
  instance: string | null;
  host: string;
  assignment: [topic: string, partitions: string][];
  more_topics: number;
}

export interface Partition {
  topic: string;
  partition: number;
  committed: string | null;
  end: string | null;
  lag: number | null;
  oldest_s: number | null;
  owner: string | null;
  queue: string | null;
}

export interface Failed {
  topic: string;
  queue: string;
  count: number | null;
}

export interface Group {
  state: string;
  problems: Problem[];
  assignor: string;
  member_count: number;
  members: Member[];
  lag: number | null;
  oldest_s: number | null;
  partitions: ListPage<Partition>;
  /** Null unless this is a share group. */
  failed: Failed[] | null;
  is_truncated: boolean;
  can: { reset: boolean; delete: boolean };
}
