// The owner of the definitions file that manages an object. Only administrators are told it.

import type { VNode } from 'preact';
import type { Column } from './table';
import { Name } from './text';

interface Owned {
  owner: string | null;
}

export function Owner({ owner }: Partial<Owned>): VNode | null {
  if (!owner) return null;
  return (
    <p class="hint">
      Owner:{' '}
      <strong>
        <Name name={owner} />
      </strong>
      . Applying its definitions file can revert changes that you make here.
    </p>
  );
}

export function ownerColumn<T>(ownerOf: (row: T) => Owned['owner'] | undefined): Column<T> {
  return {
    title: 'Owner',
    hint: 'Owner of the definitions file that manages it',
    cell: (row) => {
      const owner = ownerOf(row);
      return owner ? <Name name={owner} /> : '';
    },
    isNeededBy: (row) => Boolean(ownerOf(row)),
  };
}

export const OWNER = ownerColumn<Owned>((row) => row.owner);
