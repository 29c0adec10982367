// The grace period of restored or promoted data.

import type { VNode } from 'preact';
import { age, time } from '../format';
import type { Grace } from '../generated/responses';

export const graceEnd = ({ until_ms, remaining_s }: Grace): string =>
  `in ${age(remaining_s)}, at ${time(until_ms)}`;

/** The period of one topic or queue. */
export function GraceNotice({ grace }: { grace?: Grace | null }): VNode | null {
  if (!grace) return null;
  return (
    <p class="information">
      <strong>Grace period.</strong> Restored data that has expired is kept until the period ends{' '}
      {graceEnd(grace)}. <a href="/">The overview</a> shows what is deleted then.
    </p>
  );
}
