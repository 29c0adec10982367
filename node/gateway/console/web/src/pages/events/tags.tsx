// An event's tags, as links to the other events that have them.

import type { VNode } from 'preact';
import { Name } from '../../components/text';
import { href } from '../../router';
import './events.css';

export function Tags({ store, tags }: { store?: string; tags: string[] }): VNode {
  return (
    <span class="events-tags">
      {tags.map((tag) => (
        <a key={tag} href={href('/events', { store, tag })}>
          <Name name={tag} />
        </a>
      ))}
    </span>
  );
}
