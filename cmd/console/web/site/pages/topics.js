// All topics, and one.
import { Action, Dialog, useCommands } from '../actions.js';
import { bytes, compact, count, NONE, pairs, plural, span } from '../format.js';
import { Badge, behind, Card, Choice, Field, Figures, Find, Finding, groupLink, html, Layers, Loaded, Pager, Table, Title, useForm } from '../parts.js';
import { api, go, link, path, setParams, useAPI, withQuery } from '../state.js';
import { Waterlines } from '../waterline.js';
import { TopicSchemas } from './schemas.js';
import { Configs } from './settings.js';
import { IcebergTable, useTableLoss } from './table.js';
import { Trim } from './trim.js';

function retention(p) {
  if (!p) return NONE;
  const limits = [p.retention_ms >= 0 && span(p.retention_ms / 1000), p.retention_bytes >= 0 && `${bytes(p.retention_bytes)} a partition`].filter(Boolean);
  return (p.cleanup_policy.includes('delete') && limits.join(' or ')) || 'forever';
}

const inSync = (r) => (r ? `${r.in_sync} of ${r.replicas}` : NONE);

export function TopicTable({ topics, to = 'topics', sort, find }) {
  const largest = Math.max(...topics.map((t) => t.hot_bytes + t.cold_bytes));
  const name = (t) => html`<a class="name" href=${link(path`${to}/${t.name}`)}>${t.name}</a> ${t.told_partitions < t.partitions && html`<${Badge}>figures incomplete<//>`}`;
  const readers = (t) => html`
    ${t.lags.map((l) => html`<div>${groupLink(l.group)} <small>${behind(l)}</small></div>`)}
    ${t.groups > t.lags.length && html`<small>and ${count(t.groups - t.lags.length)} more</small>`}
    ${t.lags_incomplete && html`<${Badge}>some lags unknown<//>`}`;
  const empty = find ? 'No topic has that in its name.' : html`No topics yet. <code>seq 1000 | thermocline produce hello</code> makes one.`;
  return html`<${Table} label="Topics" rows=${topics} id=${(t) => t.name} sort=${sort} empty=${empty} columns=${[
    ['Topic', name, '', 'name'],
    ['Partitions', (t) => count(t.partitions), 'number wide', 'partitions'],
    ['Records, at most', (t) => count(t.told_partitions ? t.records : null), 'number wide'],
    ['Per second', (t) => compact(t.records_per_second), 'number wide', 'rate'],
    ['Size', (t) => (t.told_partitions ? html`<${Layers} size=${t} of=${largest} />` : NONE), '', 'size'],
    ['Retention', (t) => html`${retention(t.policy)}<small class="about">${t.policy?.cleanup_policy}</small>`, 'wide'],
    ['In sync', ({ replication: r }) => (r?.in_sync < r?.replicas ? html`<${Badge} level="warning">${inSync(r)}<//>` : inSync(r)), 'number wide'],
    ['Groups', (t) => (t.groups || t.lags_incomplete ? readers(t) : html`<small>${NONE}</small>`), 'wide', 'lag'],
  ]} />`;
}

function TopicList({ params, to }) {
  const { find, sort = 'name', skip } = params;
  const list = useAPI(withQuery('topics', { find, sort, skip }));
  const all = list.data && `${plural(list.data.total, 'topic')} · ${bytes(list.data.sum.hot_bytes + list.data.sum.cold_bytes)}`;
  return html`<${Card} aside=${html`<${Find} what="a topic" params=${params} /><small>${all}</small>`}>
    <${Loaded} from=${list}>${({ topics, total }) => html`<${TopicTable} topics=${topics} to=${to} sort=${sort} find=${find} /><${Pager} total=${total} params=${params} />`}<//>
  <//>`;
}

export const Topics = ({ params }) => html`
  <${Title} name="Topics"><${Action} label="New topic" kind="primary" dialog=${Create} /><//>
  <${TopicList} params=${params} />`;

/** Makes the page before one that is about a topic. */
export const chooseTopic = (title, to) => ({ params }) => html`<${Title} name=${title} about="Choose a topic." /><${TopicList} params=${params} to=${to} />`;

export function Topic({ name, params }) {
  const topic = useAPI(withQuery(path`topics/${name}`, { skip: params.skip }));
  const { kafka } = useCommands();
  const alter = (key, value) => kafka('topic', 'alter', name, value == null ? ['--delete-config', key] : ['--config', `${key}=${value}`]);
  const records = (t) => html`
    <${Card} title="Waterline" aside=${html`<small>Click any point to see the messages there</small>`}>
      <${Waterlines} topic=${name} partitions=${t.page} /><${Pager} total=${t.partitions} params=${params} />
    <//>
    <${Card} title="Groups">
      ${t.lags_incomplete && html`<${Finding} of=${{ level: 'warning', what: 'Some lags are unknown, so groups may be missing here.' }} />`}
      <${Table} label="Groups" rows=${t.lags} id=${(l) => l.group} empty=${!t.lags_incomplete && 'No group has an offset in this topic.'} columns=${[
        ['Group', (l) => groupLink(l.group)],
        ['Lag in records', (l) => count(l.records), 'number'],
        ['Lag in time', (l) => span(l.seconds), 'number'],
      ]} />
    <//>
    <${TopicSchemas} topic=${name} />`;
  const settings = (t) => html`
    <div class="row">
      <${Action} label="Add partitions" dialog=${Grow} topic=${t} />
      <${Action} label="Upload now" dialog=${Roll} topic=${t} />
      <${Action} label="Trim topic" kind="risky" dialog=${Trim} topic=${t} />
      <${Action} label="Empty topic" kind="risky" dialog=${EmptyTopic} topic=${t} />
      <${Action} label="Delete topic" kind="risky" dialog=${Delete} topic=${t} />
    </div>
    <${Configs} of=${path`topics/${name}/configs`} preview=${path`topics/${name}/configs/preview`} own="DYNAMIC_TOPIC_CONFIG" command=${alter} params=${params} />`;
  return html`
    <${Title} under="Topics" name=${name}>
      <${Choice} label="View" options=${{ '': 'Data', table: 'Table', settings: 'Settings' }} value=${params.view ?? ''} set=${(view) => setParams({ view })} />
      <a class="button" href=${link(path`replay/${name}`)}>Replay</a>
      <a class="button primary" href=${link(path`messages/${name}`)}>Messages</a>
    <//>
    <${Loaded} from=${topic}>${(t) => html`
      <${Card}><${Figures} of=${[
        ['Partitions', count(t.partitions), t.told_partitions < t.partitions && `figures of ${t.told_partitions} only`],
        ['Records', count(t.records), 'at most'],
        ['Per second', compact(t.records_per_second)],
        ['Cold', bytes(t.cold_bytes)],
        ['Hot', bytes(t.hot_bytes)],
        ['Retention', retention(t.policy), t.policy?.cleanup_policy],
        ['In-sync replicas', inSync(t.replication)],
      ]} /><//>
      ${params.view === 'table' ? html`<${IcebergTable} name=${name} />` : params.view === 'settings' ? settings(t) : records(t)}`}
    <//>`;
}

function Create({ close }) {
  const [{ name, partitions, configs }, bind] = useForm({ name: '', partitions: '6', configs: '' });
  const body = { name, partitions: +partitions, configs: Object.fromEntries(pairs(configs)) };
  return html`<${Dialog} title="New topic" verb="Create" done="${name} is created." close=${close}
      command=${useCommands().kafka('topic', 'create', name || 'NAME', '--partitions', partitions, pairs(configs).map((p) => ['--config', p.join('=')]))}
      run=${() => api('POST', 'topics', { body }).then(() => go(path`topics/${name}`))}>
    <div class="fields">
      <${Field} label="Name" required ...${bind('name')} />
      <${Field} label="Partitions" type="number" min="1" required ...${bind('partitions')} />
    </div>
    <${Field} label="Settings" rows="3" hint="One key=value to a line. retention.ms=-1 keeps records forever." ...${bind('configs')} />
  <//>`;
}

function Grow({ topic, close }) {
  const [{ partitions }, bind] = useForm({ partitions: topic.partitions + 1 });
  const { data: table } = useAPI(path`topics/${topic.name}/table`);
  const keepsMovedKeys = table?.mode !== 'off' && table?.table_mode === 'upsert';
  return html`<${Dialog} title="Add partitions to ${topic.name}" verb="Add" danger=${keepsMovedKeys} done="The partitions are added." close=${close}
      command=${useCommands().kafka('topic', 'alter', topic.name, '--partitions', partitions)}
      run=${() => api('PATCH', path`topics/${topic.name}`, { body: { partitions: +partitions } })}>
    <${Field} label="Partitions in all" type="number" min=${topic.partitions + 1} required hint="Keys go to other partitions from then on, and it cannot be undone." ...${bind('partitions')} />
    ${keepsMovedKeys && html`<p role="alert"><strong>Keys move to other partitions, and the topic’s table, which has the mode upsert, then keeps their old rows beside the new ones.</strong>
      ${' '}A tombstone no longer deletes those, unless it is sent to the key’s former partition.</p>`}
  <//>`;
}

const Roll = ({ topic, close }) => html`<${Dialog} title="Upload ${topic.name} now" verb="Upload" done="The upload has begun." close=${close}
    command=${useCommands().kafka('topic', 'roll', topic.name)} run=${() => api('POST', path`topics/${topic.name}/roll`)}>
  <p>Its ${bytes(topic.hot_bytes)} of hot records are uploaded to the object store immediately.</p>
<//>`;

function EmptyTopic({ topic, close }) {
  const [tableLoss, withTable] = useTableLoss(topic.name, 'All of them are deleted, unless thermocline.table.erase is false.');
  const [{ name }, bind] = useForm({});
  return html`<${Dialog} title="Empty ${topic.name}" verb="Empty" danger ready=${name === topic.name} done="${topic.name} is emptied." close=${close}
      command=${useCommands().kafka('topic', 'empty', topic.name, withTable)} run=${() => api('POST', path`topics/${topic.name}/empty`)}>
    <p>This deletes all its records. The topic, its settings and the groups’ offsets stay, and new records continue the offsets.</p>
    ${tableLoss}
    <${Field} label="Type its name to confirm" ...${bind('name')} />
  <//>`;
}

function Delete({ topic, close }) {
  const [tableLoss, withTable] = useTableLoss(topic.name);
  const [{ name }, bind] = useForm({});
  return html`<${Dialog} title="Delete ${topic.name}" verb="Delete" danger ready=${name === topic.name} done="${topic.name} is deleted." close=${close}
      command=${useCommands().kafka('topic', 'delete', topic.name, withTable)} run=${() => api('DELETE', path`topics/${topic.name}`).then(() => go('topics'))}>
    <p>This deletes all its records${topic.told_partitions === topic.partitions && ` (at most ${count(topic.records)})`}, and every group’s offsets in it.</p>
    ${tableLoss}
    <${Field} label="Type its name to confirm" ...${bind('name')} />
  <//>`;
}
