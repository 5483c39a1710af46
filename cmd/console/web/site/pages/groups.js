// Consumer, share and Streams groups, and the reset of their offsets.
import { Action, Dialog, useCommands } from '../actions.js';
import { Chart } from '../chart.js';
import { compact, count, plural, span } from '../format.js';
import {
  Badge, Bar, behind, Card, Choice, Empty, Figures, Find, Finding, groupLink, html, Loaded, NameField, Pager, PositionFields, Problem, Table, Title, topicLink, useForm,
} from '../parts.js';
import { api, go, link, path, setParams, useAPI, withQuery } from '../state.js';
import { Configs } from './settings.js';

const state = (g) => html`<${Badge} level=${{ Stable: 'ok', Empty: '' }[g.state] ?? 'notice'}>${g.state}<//>`;

function totalLag(g) {
  if (!g.lags.length) return g.incomplete ? 'unknown' : count(null);
  return html`${count(g.records)}${g.incomplete && html`<small class="about">or more</small>`}`;
}

export function Groups({ params }) {
  const list = useAPI(withQuery('groups', { find: params.find, skip: params.skip }));
  const empty = params.find ? 'No group has that in its name.' : html`No groups yet. <code>thermocline consume hello --group readers</code> makes one.`;
  return html`
    <${Title} name="Groups" />
    <${Card} aside=${html`<${Find} what="a group" params=${params} /><small>${list.data && plural(list.data.total, 'group')}</small>`}>
      <${Loaded} from=${list}>${({ groups, total, partial }) => html`
        ${partial && html`<${Finding} of=${{ level: 'warning', what: 'A broker did not respond: its groups are missing here.' }} />`}
        <${Table} label="Groups" rows=${groups} id=${(g) => g.name} empty=${!partial && empty} columns=${[
          ['Group', (g) => groupLink(g.name)],
          ['State', state],
          ['Type', (g) => g.type, 'wide'],
          ['Reads', (g) => g.lags.map((l) => html`<div>${topicLink(l.topic)} <small>${behind(l)}</small></div>`), 'wide'],
          ['Lag', totalLag, 'number'],
        ]} />
        <${Pager} total=${total} params=${params} />`}
      <//>
    <//>`;
}

const COLOURS = ['cold', 'hot', 'violet', 'ok', 'critical', 'faint'];

function History({ group, minutes }) {
  const newest = Math.max(...group.history.map((points) => points.at(-1)?.at ?? 0));
  if (!(newest > 0)) return html`<${Empty}>The brokers record the lag every ten seconds, from the group’s first offset on.<//>`;
  const lines = group.lags
    .map((l, i) => ({ name: l.topic, points: group.history[i].filter((p) => p.at > newest - 60 * minutes).map((p) => [p.at, p.records]) }))
    .sort((a, b) => a.name.localeCompare(b.name))
    .map((line, i) => ({ ...line, kind: COLOURS[i] }));
  return html`<${Chart} label="Lag in records over time" lines=${lines} format=${compact} least=${10} />`;
}

function progress({ bounds, lag, unskipped }) {
  if (!bounds) return null;
  const all = unskipped ?? bounds.high_watermark - bounds.log_start;
  return html`<${Bar} parts=${[['cold', all - lag.records]]} of=${all} />`;
}

const host = (m) => m.host.replace(/^\//, '');
const consumer = ({ member: m }) => (m ? html`<span class="name" title=${m.id}>${m.client_id}</span> <small>${host(m)} · ${m.id.slice(-8)}</small>` : html`<small>unassigned</small>`);

const topics = (names) => (names.length ? names.map((n) => html`<div>${topicLink(n)}</div>`) : html`<small>none</small>`);
const tasks = (kind) => (m) => (m.tasks[kind].length ? html`<code>${m.tasks[kind].join(' ')}</code>` : html`<small>none</small>`);

const Topology = ({ of }) => html`<${Card} title="Topology"><${Table} label="Topology" rows=${of} columns=${[
  ['Subtopology', (s) => s.id],
  ['Reads', (s) => topics([...s.source_topics, ...s.repartition_source_topics])],
  ['Repartitions into', (s) => topics(s.repartition_sink_topics), 'wide'],
  ['Changelogs', (s) => topics(s.changelog_topics), 'wide'],
]} /><//>`;

const ABOUT = {
  share: 'A queue. Every record before a start offset is finished; the lag counts the unfinished ones.',
  streams: 'A Kafka Streams application. Task 0_3 is partition 3 of subtopology 0.',
};

const messagesAt = (o, offset) => link(path`messages/${o.topic}`, { partition: o.partition, from: `offset:${offset}` });

function givenUp(o) {
  const { given_up, last_given_up } = o.deliveries;
  if (!given_up) return '0';
  return html`${count(given_up)}<small class="about"><a href=${messagesAt(o, last_given_up)}>last: offset ${count(last_given_up)}</a></small>`;
}

function Summary({ group: g }) {
  const oldest = g.lags.map((l) => l.seconds).sort((a, b) => b - a)[0];
  const figures = [
    ['State', g.state],
    ['Type', g.type],
    ['Members', count(g.total_members)],
    ['Lag in records', count(g.lags.length ? g.records : null)],
    ['Lag in time', span(oldest)],
  ];
  if (g.share) {
    figures.push(['In flight', count(g.share.in_flight), 'held by members'], ['Given up', count(g.share.given_up), 'since the brokers started']);
  }

  return html`<${Card}>
    <${Figures} of=${figures} />
    ${g.incomplete && html`<${Finding} of=${{ level: 'warning', what: 'The lag in some partitions is unknown. Their topics are missing from these figures.' }} />`}
    ${g.share?.partial && html`<${Finding} of=${{ level: 'warning', what: 'A broker did not report its records in flight and given up.' }} />`}
  <//>`;
}

function Offsets({ group: g, params }) {
  const partition = ['Partition', (o) => html`${topicLink(o.topic)} / ${o.partition}`];
  const position = (o) => html`<a href=${messagesAt(o, o.committed)}>${count(o.committed)}</a>`;
  const end = ['End', (o) => count(o.bounds?.high_watermark), 'number wide'];
  const lag = [['Lag', (o) => count(o.lag?.records), 'number'], ['In time', (o) => span(o.lag?.seconds), 'number wide']];

  const ofConsumers = [partition, ['Read', progress, 'wide third'], ['Consumer', consumer, 'wide'], ['Committed', position, 'number'], end, ...lag];
  const ofSharers = [
    partition,
    ['Members', (o) => count(o.sharers ?? 0), 'number wide'],
    ['Start offset', position, 'number wide'],
    end,
    ['In flight', (o) => count(o.deliveries.in_flight), 'number'],
    ['Given up', givenUp, 'number'],
    ...lag,
  ];

  return html`<${Card} title="Offsets">
    <${Table} label="Offsets" rows=${g.offsets} empty=${g.share ? 'It has read no partition yet.' : 'It has committed none.'} columns=${g.share ? ofSharers : ofConsumers} />
    <${Pager} total=${g.total_offsets} params=${params} />
  <//>`;
}

function Progress({ group: g, params }) {
  const { minutes = '1440' } = params;
  return html`
    <${Card} title="Lag" aside=${html`<${Choice} label="Of the last" options=${{ 30: '30 min', 360: '6 h', 1440: '24 h' }} value=${minutes} set=${(m) => setParams({ minutes: m })} />`}>
      <${History} group=${g} minutes=${minutes} />
    <//>
    <${Offsets} group=${g} params=${params} />
    <${Card} title="Members"><${Table} label="Members" rows=${g.members} empty="No consumer is in the group now." columns=${[
      ['Client', (m) => html`<span class="name">${m.client_id}</span>`],
      ['Host', host],
      ['Member', (m) => html`<code>${m.id}</code>`, 'wide'],
      ...(g.type === 'streams' ? [['Active tasks', tasks('active')], ['Standby tasks', tasks('standby'), 'wide']] : []),
      ['Partitions', (m) => count(m.partitions), 'number'],
    ]} /><//>
    ${g.subtopologies && html`<${Topology} of=${g.subtopologies} />`}`;
}

/** The names of a group's settings begin with its type. */
function GroupSettings({ group: { name, type }, params }) {
  const { kafka } = useCommands();
  const command = (key, value) => kafka('group', 'config', name, value == null ? ['--reset', key] : ['--set', `${key}=${value}`]);
  return html`<${Configs} of=${path`groups/${name}/configs`} own="GROUP_CONFIG" prefix="${type}." command=${command} params=${params} />`;
}

export function Group({ name, params }) {
  const group = useAPI(withQuery(path`groups/${name}`, { skip: params.skip }));
  const type = group.data?.type;
  const hasSettings = type && type !== 'classic'; // The members of a classic group bring their own.
  const view = hasSettings && params.view === 'settings' ? 'settings' : '';

  return html`
    <${Title} under="Groups" name=${name} about=${ABOUT[type]}>
      ${hasSettings && html`<${Choice} label="View" options=${{ '': 'Progress', settings: 'Settings' }} value=${view} set=${(v) => setParams({ view: v })} />`}
      <${Action} label="Delete" kind="risky" dialog=${Delete} group=${name} type=${type} disabled=${!group.data} />
      <${Action} label="Reset offsets" kind="primary" dialog=${Reset} group=${name} topic=${group.data?.lags[0]?.topic} disabled=${!group.data} />
    <//>
    <${Loaded} from=${group}>${(g) => html`
      <${Summary} group=${g} />
      <${view ? GroupSettings : Progress} group=${g} params=${params} />`}
    <//>`;
}

/** A reset: its preview, its command, and whether and how it can be made. */
export function useReset(group, topic, to) {
  const url = group && topic && to && withQuery(path`groups/${group}/reset`, { topic, to });
  const { data, error, fresh } = useAPI(url, { every: 5000 });
  const target = { start: '--to-earliest', end: '--to-latest' }[to] ?? (to.startsWith('offset:') ? ['--to-offset', to.slice(7)] : ['--to-timestamp', to]);
  return {
    ready: Boolean(fresh && !data.members),
    run: () => api('POST', url),
    command: useCommands().kafka('group', 'reset-offsets', group || 'GROUP', '--topic', topic || 'TOPIC', target),
    preview: error ? html`<${Problem} error=${error} />` : data && html`
      ${data.members > 0 && html`<${Finding} of=${{ level: 'warning', what: `The group has ${plural(data.members, 'member')}.`, do: 'Stop its consumers first.' }} />`}
      <${Figures} of=${[['Read again', count(data.again)], ['Never read', count(data.skipped)], ['Lag afterwards', count(data.lag)]]} />
      <${Table} label="Preview" rows=${data.changes} columns=${[
        ['Partition', (c) => c.partition],
        ['Before', (c) => count(c.before), 'number'],
        ['After', (c) => count(c.after), 'number'],
      ]} />`,
  };
}

function Reset({ group, topic: first = '', close }) {
  const [{ topic, to }, bind] = useForm({ topic: first, to: 'start' });
  const { preview, ...reset } = useReset(group, topic, to);
  return html`<${Dialog} title="Reset the offsets of ${group}" verb="Reset" done="The offsets are reset." close=${close} ...${reset}>
    <div class="fields">
      <${NameField} kind="topics" label="Topic" ...${bind('topic')} />
      <${PositionFields} label="To" named=${{ start: 'The start', end: 'The end' }} ...${bind('to')} />
    </div>
    ${preview}
  <//>`;
}

const Delete = ({ group, type, close }) => html`<${Dialog} title="Delete ${group}" verb="Delete" danger done="The group is deleted." close=${close}
    command=${useCommands().kafka('group', 'delete', group)} run=${() => api('DELETE', path`groups/${group}`).then(() => go('groups'))}>
  ${type === 'share'
    ? html`<p>Which records it has finished is forgotten. Members that come back begin where the group’s <code>share.auto.offset.reset</code> says.</p>`
    : html`<p>Its committed offsets are forgotten. Consumers that come back begin where their <code>auto.offset.reset</code> says.${type === 'streams' && ' Its internal topics stay.'}</p>`}
<//>`;
