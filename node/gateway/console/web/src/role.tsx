// The notice above every page of a standby, a fenced primary or an unfinished restore.

import type { VNode } from 'preact';
import { Name, Prose } from './components/text';
import { age, time } from './format';
import type { Session, Standby } from './session';

const TITLES = { restoring: 'Restore unfinished', fenced: 'Fenced primary' };

function StandbyNotice({ standby }: { standby: Standby }): VNode {
  const { primary, data, is_behind, behind_max_s } = standby;
  return (
    <section class={`role ${is_behind ? 'caution' : 'information'}`} aria-label="Cluster role">
      <strong>
        Standby of cluster <Name name={primary} />
      </strong>
      <p>
        {data
          ? `Its data is ${age(data.age_s)} old, from ${time(data.time_ms)}. `
          : 'It is receiving its first backup, and cannot be promoted yet. '}
        {data && 'A failover loses later writes.'}
      </p>
      {is_behind && (
        <p>
          It is behind by more than the limit of {age(behind_max_s)}: check its link with{' '}
          <code>kontiki link status</code>.
        </p>
      )}
      {data && (
        <p>
          It serves no clients until you run <code>kontiki link promote</code>.
        </p>
      )}
    </section>
  );
}

export function RoleNotice({ session: { role, refusal } }: { session: Session }): VNode | null {
  if (role?.kind === 'standby') return <StandbyNotice standby={role} />;
  const texts = role ? [role.text, role.advice] : [refusal];
  if (!texts[0]) return null;
  return (
    <section class="role caution" aria-label="Cluster role">
      {role && <strong>{TITLES[role.kind]}</strong>}
      {texts.map((text) => (
        <p key={text}>
          <Prose text={`${text}.`} />
        </p>
      ))}
    </section>
  );
}
