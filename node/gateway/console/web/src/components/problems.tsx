// The broker's findings on one object, each with its clients and the next step.

import type { VNode } from 'preact';
import type { Problem } from '../generated/responses';
import { Name, Prose } from './text';

export function Clients({ clients }: { clients: string[] }): VNode | null {
  if (clients.length === 0) return null;
  return (
    <>
      <br />
      {clients.length === 1 ? 'Client' : 'Clients'}: <Name name={clients.join(', ')} />
    </>
  );
}

export function Problems({ problems }: { problems: Problem[] }): VNode {
  return (
    <div>
      {problems.map(({ level, text, advice, clients }) => (
        <p key={advice || text} class={level === 'critical' ? 'error' : 'caution'}>
          <Prose text={text} /> <Prose text={advice} />
          <Clients clients={clients} />
        </p>
      ))}
    </div>
  );
}
