// One subject: its versions, their differences, and its converters. The query parameter `version`
// selects the version that is shown, and `from` the one that it is compared with.

import type { VNode } from 'preact';
import { useApi } from '../../api';
import { ContentView } from '../../components/message';
import { Owner } from '../../components/owner';
import { Loaded, Page, Section } from '../../components/page';
import { Facts, Name } from '../../components/text';
import { count } from '../../format';
import type { SchemaVersion, Subject } from '../../generated/responses';
import { hrefWith, navigate, useQuery } from '../../router';
import { DefinitionView, useDefinition } from './definition';
import { Differences } from './differences';
import { VersionChoice, VersionTable } from './versions';

interface TextsProps {
  name: string;
  versions: SchemaVersion[];
  current: string;
}

function Texts({ name, versions, current }: TextsProps): VNode {
  const previous = versions.find(({ version }) => version < Number(current));
  const { from = String(previous?.version ?? current) } = useQuery();
  const state = useDefinition(name, current);
  return (
    <>
      {versions.length > 1 && (
        <Section title="Differences">
          <div class="toolbar">
            <VersionChoice
              label="From version"
              versions={versions}
              current={from}
              onChange={(from) => navigate(hrefWith({ from, version: current }))}
            />
            <VersionChoice
              label="To version"
              versions={versions}
              current={current}
              onChange={(version) => navigate(hrefWith({ from, version }))}
            />
          </div>
          {state.data && <Differences name={name} from={from} newer={state.data} />}
        </Section>
      )}
      <Section title={`Version ${current}`}>
        <Loaded state={state}>{(definition) => <DefinitionView definition={definition} />}</Loaded>
      </Section>
    </>
  );
}

function Converters({ converters }: Pick<Subject, 'converters'>): VNode {
  return (
    <Section title="Converters">
      {converters.map(({ from, to, patch, owner }, at) => (
        <details key={`${from}\n${to}`} class="schema-converter">
          <summary>
            From <Name name={from} /> to <Name name={to} />
          </summary>
          <Owner owner={owner} />
          <ContentView content={patch} label={`Patch of converter ${at + 1}`} />
        </details>
      ))}
    </Section>
  );
}

function SubjectView({ name, subject }: { name: string; subject: Subject }): VNode {
  const { versions, total, converters, settings_owner } = subject;
  const latest = versions.find((version) => !version.is_deleted) ?? versions[0];
  const { version: current = String(latest.version) } = useQuery();
  const listed = total > versions.length ? `; the newest ${count(versions.length)} are listed` : '';
  return (
    <>
      <Facts
        facts={[
          ['Compatibility', subject.compatibility],
          ['Mode', subject.mode],
          ['Owner of the settings', settings_owner ? <Name name={settings_owner} /> : undefined],
          ['Versions', count(total) + listed],
        ]}
      />
      <VersionTable versions={versions} current={current} />
      {subject.can.read ? (
        <Texts name={name} versions={versions} current={current} />
      ) : (
        <p class="caution">Viewing the schemas requires permission to read this subject.</p>
      )}
      {converters.length > 0 && <Converters converters={converters} />}
    </>
  );
}

export function SchemaPage(): VNode {
  const { name } = useQuery();
  // Listing the versions makes the node copy their schemas.
  const state = useApi<Subject>(name ? 'schema' : null, { name }, { intervalMs: 30_000 });
  if (!name) {
    return (
      <Page title="Schema">
        <p class="empty">
          Choose a subject under <a href="/schemas">Schemas</a>.
        </p>
      </Page>
    );
  }
  return (
    <Page kind="Subject" title={name}>
      <Loaded state={state}>{(subject) => <SubjectView name={name} subject={subject} />}</Loaded>
    </Page>
  );
}
