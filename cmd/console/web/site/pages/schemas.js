// The schema registry: subjects, their versions, and how two of them differ.
import { useMemo } from 'preact/hooks';
import { Action, Command, Copy, useCommands } from '../actions.js';
import { NONE, plural } from '../format.js';
import { Badge, Card, Field, Figures, Find, html, Loaded, Pager, Table, Title, topicLink } from '../parts.js';
import { link, path, setParams, useAPI, withQuery } from '../state.js';
import { DeleteSchema, Level, Register, TYPES } from './schema-changes.js';

export const subjectLink = (name, version) => html`<a class="name" href=${link(path`schemas/${name}`, { version })}>${name}${version ? `, version ${version}` : ''}</a>`;

export function Schemas({ params }) {
  const list = useAPI(withQuery('schemas', { find: params.find, skip: params.skip }));
  const empty = params.find ? 'No subject has that in its name.'
    : html`No schemas yet. Serializers register theirs where <code>schema.registry.listener</code> is set, and so does <code>thermocline schema register orders-value order.avsc</code>.`;
  return html`
    <${Title} name="Schemas"><${Action} label="New schema" kind="primary" dialog=${Register} /><//>
    <${Card} aside=${html`<${Find} what="a subject" params=${params} /><small>${list.data && plural(list.data.total, 'subject')}</small>`}>
      <${Loaded} from=${list}>${({ subjects, total }) => html`
        <${Table} label="Subjects" rows=${subjects} id=${(s) => s.name} empty=${empty} columns=${[
          ['Subject', (s) => subjectLink(s.name)],
          ['Format', (s) => TYPES[s.latest.type]],
          ['Topic', (s) => s.topic && topicLink(s.topic), 'wide'],
          ['Compatibility', (s) => s.level, 'wide'],
          ['Version', (s) => s.latest.version, 'number'],
          ['Id', (s) => s.latest.id, 'number wide'],
        ]} />
        <${Pager} total=${total} params=${params} />`}
      <//>
    <//>`;
}

/** The subjects of a topic's values and keys. */
export function TopicSchemas({ topic }) {
  const subjects = useAPI(path`topics/${topic}/schemas`, { every: 15_000 });
  const missing = subjects.data && ['value', 'key'].find((part) => !subjects.data[part]);
  const add = missing && html`<${Action} label="Add ${missing} schema" kind="quiet" dialog=${Register} suggested="${topic}-${missing}" />`;

  return html`<${Card} title="Schemas" aside=${add}><${Loaded} from=${subjects}>${({ value, key }) => html`
    <${Table} label="Schemas" rows=${[value, key].filter(Boolean)} empty="No subject is named after this topic." columns=${[
      ['Subject', (s) => subjectLink(s.name)],
      ['Format', (s) => TYPES[s.latest.type]],
      ['Compatibility', (s) => s.level, 'wide'],
      ['Version', (s) => s.latest.version, 'number'],
    ]} />`}
  <//><//>`;
}

/** Beyond so many pairs of lines, all between the common beginning and end counts as changed. */
const MOST_PAIRS = 4_000_000;

/** Returns [mark, line] for the lines of two texts. A comma at a line's end is no difference. */
function difference(before, after) {
  const [a, b] = [before, after].map((text) => text.trimEnd().split(/\r?\n/));
  const [x, y] = [a, b].map((lines) => lines.map((line) => line.replace(/,$/, '')));
  let [start, n, m] = [0, a.length, b.length];
  while (start < n && start < m && x[start] === y[start]) start++;
  while (n > start && m > start && x[n - 1] === y[m - 1]) n--, m--;
  // common[i][j] is the length of the longest common subsequence from those lines on.
  const small = (n - start) * (m - start) <= MOST_PAIRS;
  const common = Array.from({ length: small ? n - start + 1 : 0 }, () => new Uint16Array(m - start + 1));
  const at = (i, j) => common[i - start]?.[j - start] ?? 0;
  for (let i = n - 1; small && i >= start; i--) {
    for (let j = m - 1; j >= start; j--) common[i - start][j - start] = x[i] === y[j] ? at(i + 1, j + 1) + 1 : Math.max(at(i + 1, j), at(i, j + 1));
  }
  const lines = b.slice(0, start).map((line) => [' ', line]);
  for (let [i, j] = [start, start]; i < n || j < m;) {
    if (i < n && j < m && x[i] === y[j]) lines.push([' ', b[j++]]), i++;
    else if (j === m || (i < n && at(i + 1, j) >= at(i, j + 1))) lines.push(['-', a[i++]]);
    else lines.push(['+', b[j++]]);
  }
  return lines.concat(b.slice(m).map((line) => [' ', line]));
}

function Text({ shown, against = shown }) {
  return useMemo(() => html`<pre class="schema" tabindex="0" role="group" aria-label="Schema">${difference(against.text, shown.text).map(([mark, line]) => {
    const tag = { '+': 'ins', '-': 'del' }[mark];
    return tag ? html`<${tag}>${mark} ${line}<//>` : `  ${line}\n`;
  })}</pre>`, [shown.text, against.text]);
}

export function Subject({ name, params }) {
  const subject = useAPI(withQuery(path`schemas/${name}`, { version: params.version, against: params.against }), { every: 10_000 });
  const { kafka } = useCommands();
  return html`
    <${Title} under="Schemas" name=${name}>
      ${subject.data?.topic && html`<a class="button" href=${link(path`messages/${subject.data.topic}`)}>Messages</a>`}
      <${Action} label="Delete subject" kind="risky" dialog=${DeleteSchema} subject=${name} disabled=${!subject.data || subject.data.latest.deleted} />
      <${Action} label="Compatibility" dialog=${Level} subject=${name} level=${subject.data?.level} disabled=${!subject.data} />
      <${Action} label="New version" kind="primary" dialog=${Register} subject=${name} from=${subject.data?.shown} disabled=${!subject.data} />
    <//>
    <${Loaded} from=${subject}>${({ versions, shown, against, level, mode, topic }) => {
      const options = Object.fromEntries(versions.map((v) => [v.version, `${v.version} (id ${v.id}${v.deleted ? ', deleted' : ''})`]));
      const figures = [
        ['Format', TYPES[shown.type]],
        ['Topic', topic ? topicLink(topic) : NONE],
        ['Versions', versions.filter((v) => !v.deleted).length],
        ['Compatibility', level.replace('_', ' ')],
        ['Mode', mode],
      ];
      const actions = html`<div class="row">
        ${shown.deleted
          ? html`<${Badge} level="warning">Deleted<//>`
          : html`<${Action} label="Delete version" kind="quiet" dialog=${DeleteSchema} subject=${name} version=${shown.version} />`}
        <${Copy} label="Copy schema" text=${shown.text} />
      </div>`;

      return html`
        <${Card}><${Figures} of=${figures} /><//>
        <${Card} title="Version ${shown.version}" aside=${actions}>
          ${versions.length > 1 && html`<div class="fields">
            <${Field} label="Version" options=${options} value=${String(shown.version)} set=${(version) => setParams({ version, against: null })} />
            <${Field} label="Changes since" options=${options} value=${String((against ?? shown).version)} set=${(v) => setParams({ against: v })} />
          </div>`}
          <${Text} shown=${shown} against=${against} />
          <${Command}>${kafka('schema', 'get', name, '--version', shown.version)}<//>
        <//>
        ${shown.references.length > 0 && html`<${Card} title="References"><${Table} label="References" rows=${shown.references} columns=${[
          ['Name', (r) => html`<code>${r.name}</code>`],
          ['Schema', (r) => subjectLink(r.subject, r.version)],
          ['Before', (r) => against?.references.filter((was) => was.name === r.name && was.version !== r.version).map((was) => subjectLink(was.subject, was.version))],
        ]} /><//>`}`;
    }}<//>`;
}
