// Links and form fields that the parts of the access page share.

import type { VNode } from 'preact';
import { visibleName } from '../../components/content';
import { Name } from '../../components/text';
import { href } from '../../router';

export function UserLink({ user }: { user: string }): VNode {
  return (
    <a href={href('/access', { user })}>
      <Name name={user} />
    </a>
  );
}

/** Links to the rules of a role. */
export function RoleLink({ role }: { role: string }): VNode {
  return (
    <a href={href('/access', { tab: 'rules', role })}>
      <Name name={role} />
    </a>
  );
}

export function Options({ values }: { values: string[] }): VNode {
  return (
    <>
      {values.map((value) => (
        <option key={value} value={value}>
          {visibleName(value)}
        </option>
      ))}
    </>
  );
}

interface ChoicesProps {
  legend: string;
  name: string;
  values: string[];
  checked?: string[];
}

/** A group of checkboxes. `chosen` reads it. */
export function Choices({ legend, name, values, checked = [] }: ChoicesProps): VNode {
  return (
    <fieldset class="access-choices">
      <legend>{legend}</legend>
      {values.map((value) => (
        <label key={value}>
          <input
            type="checkbox"
            name={name}
            value={value}
            defaultChecked={checked.includes(value)}
          />{' '}
          <Name name={value} />
        </label>
      ))}
    </fieldset>
  );
}

export const chosen = (form: HTMLFormElement, name: string): string[] =>
  new FormData(form).getAll(name).map(String);
