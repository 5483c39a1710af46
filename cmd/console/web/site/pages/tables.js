// All tables, with their states.
import { ago, bytes, count, NONE, plural, span } from '../format.js';
import { Badge, Card, Find, html, Loaded, Pager, Table, Title } from '../parts.js';
import { link, path, useAPI, withQuery } from '../state.js';
import { keeps, KINDS } from './table.js';

// Each row costs a request to the object store.
const SELDOM = { every: 15_000 };

const LEVELS = { current: 'ok', creating: 'notice', rewriting: 'notice', behind: 'warning', unknown: 'warning', failing: 'critical', unreadable: 'critical' };

function explanation(t) {
  if (t.state === 'behind') return `by ${span(t.behind_seconds)}`;
  if (t.state === 'unknown') return 'Its broker did not respond, or has just taken it over.';
  return t.problem ?? t.failure;
}

const state = (t) => html`
  <div class="badges">
    <${Badge} level=${LEVELS[t.state]}>${t.state}<//>
    ${t.differences?.some((d) => d.warns) && html`<${Badge} level="warning">may differ from source<//>`}
    ${t.undecoded_rows > 0 && html`<${Badge} level="warning">${count(t.undecoded_rows)} not decoded<//>`}
  </div>
  ${explanation(t) && html`<small class="about">${explanation(t)}</small>`}`;

/** A table has no figures before its first commit. */
const committed = (cell) => (t) => (t.location ? cell(t) : NONE);

export function Tables({ params }) {
  const list = useAPI(withQuery('tables', { find: params.find, skip: params.skip }), SELDOM);
  const empty = params.find ? 'No table has that in its name.' : html`No topic has a table. Open a <a href=${link('topics')}>topic</a>, and choose Table to create one.`;

  return html`
    <${Title} name="Tables" about="Topics as Iceberg tables, which DuckDB, Spark and other engines query by SQL." />
    <${Card} aside=${html`<${Find} what="a table" params=${params} /><small>${list.data && plural(list.data.total, 'table')}</small>`}>
      <${Loaded} from=${list}>${({ tables, total }) => html`
        <${Table} label="Tables" rows=${tables} id=${(t) => t.topic} empty=${empty} columns=${[
          ['Topic', (t) => html`<a class="name" href=${link(path`topics/${t.topic}`, { view: 'table' })}>${t.topic}</a>`],
          ['State', state],
          ['Has', (t) => html`${KINDS[t.table_mode]}<small class="about">kept ${keeps(t)}</small>`, 'wide'],
          ['Rows', committed((t) => count(t.rows)), 'number wide'],
          ['Size', committed((t) => bytes(t.bytes)), 'number wide'],
          ['Records behind', (t) => count(t.behind), 'number wide'],
          ['Last commit', committed((t) => ago(t.updated_ms, Date.now())), 'number wide'],
        ]} />
        <${Pager} total=${total} params=${params} />`}
      <//>
    <//>`;
}
