// Replay: what reading a range of time takes, before anything starts.
import { Action, Command, Dialog, useCommands } from '../actions.js';
import { Acks, Traffic } from '../chart.js';
import { bytes, count, iso, moment, span, speed } from '../format.js';
import { Card, Choice, Field, Figures, html, Loaded, NameField, Problem, TimeField, Title, useForm } from '../parts.js';
import { api, apiURL, go, link, path, setParams, useAPI, useShared, withQuery } from '../state.js';
import { useLimitCommand } from './access.js';
import { useReset } from './groups.js';

const RATES = Object.fromEntries([1e5, 1e6, 1e7, 5e7, 1e8].map((rate) => [rate, speed(rate)]));
const STEPS = 500;

/** Two handles on the time that a topic covers. At the ends they stand for its start and end. */
function Range({ topic, from, to }) {
  const { data } = useAPI(path`topics/${topic}`, { every: 60_000 });
  const times = (data?.page ?? []).flatMap((p) => [p.waterline?.first_ms, p.waterline?.last_ms]).filter((t) => t != null);
  const [first, last] = [Math.min(...times), Math.max(...times)];
  if (!(last > first)) return null;
  const step = (time, otherwise) => (Date.parse(time) ? Math.min(STEPS, Math.max(0, Math.round((STEPS * (Date.parse(time) - first)) / (last - first)))) : otherwise);
  const time = (n) => iso(first + ((last - first) * n) / STEPS);
  const [a, b] = [step(from, 0), step(to, STEPS)];
  const handle = (name, value, within) => html`<input type="range" max=${STEPS} aria-label="Range ${name}" aria-valuetext=${time(value)} value=${value}
    onInput=${(e) => setParams({ [name]: (e.target.value = within(+e.target.value)) % STEPS ? time(e.target.value) : null })} />`;
  return html`<div>
    <div class="range">
      <i class="cold" style=${{ left: `${(100 * a) / STEPS}%`, right: `${100 - (100 * b) / STEPS}%` }} />
      ${handle('from', a, (n) => Math.min(n, b - 1))}${handle('to', b, (n) => Math.max(n, a + 1))}
    </div>
    <small class="axis"><span>${moment(first)}</span><span>${moment(last)}</span></small>
  </div>`;
}

function Export({ topic, range, format }) {
  const { plain } = useCommands();
  const store = useShared().cluster.data?.store.url.replace('…@', '') ?? 'STORE_URL';
  // A download that is refused would say no more than that it has failed.
  const { error } = useAPI(withQuery(path`topics/${topic}/messages`, { partition: 0, limit: 1 }), { every: 60_000 });
  return html`<${Card} title="Export a file">
    <p class="soft">At ${speed(range.rate)}; cancel the download to stop. The command reads directly from the store, at full speed and without load on the brokers.</p>
    ${error?.status === 403 ? html`<${Problem} error=${error} />` : html`<div class="row">
      <a class="button primary" download href=${apiURL(withQuery(path`topics/${topic}/export`, { ...range, format }))}>Download</a>
      <${Choice} label="Format" options=${{ parquet: 'Parquet', ndjson: 'JSON lines', csv: 'CSV' }} value=${format} set=${(f) => setParams({ format: f })} />
    </div>`}
    <${Command}>${plain('replay', topic, '--store', store, range.from && ['--from', range.from], range.to && ['--to', range.to], '--format', format, '--output', `${topic}.${format}`)}<//>
  <//>`;
}

function Rewind({ topic, range, close }) {
  const [{ group, client }, bind] = useForm({ group: '', client: '' });
  const { preview, ready, run, command } = useReset(group, topic, range.from || 'start');
  const { data } = useAPI(path`topics/${topic}`, { every: 60_000 });
  const leaders = new Set(data?.page.map((p) => p.waterline?.leader)).size || 1; // a quota holds at each of them
  const limit = { client_id: client, bytes_per_second: Math.round(range.rate / leaders) };
  const limitCommand = useLimitCommand(limit);
  const rewind = async () => {
    if (client) await api('POST', 'limits', { body: limit });
    await run();
    go(path`groups/${group}`);
  };
  return html`<${Dialog} title="Rewind a group in ${topic}" verb="Rewind" done="The group is rewound: start its consumers." close=${close}
      ready=${ready} run=${rewind} command=${client ? `${limitCommand} &&\n${command}` : command}>
    <${NameField} kind="groups" label="Group" hint="An existing group, or a new name." ...${bind('group')} />
    <${Field} label="Its consumers’ client.id" placeholder="Leave empty for no quota" hint="They get a quota of ${speed(range.rate)} until you remove it under Access." ...${bind('client')} />
    ${preview}
  <//>`;
}

export function Replay({ name, params }) {
  const { from, to, rate = 1e7, format = 'parquet' } = params;
  const range = { from, to, rate };
  const cost = useAPI(withQuery(path`topics/${name}/replay`, range), { every: 30_000 });
  const cluster = useShared().cluster.data;
  const bind = (key) => ({ value: range[key], set: (v) => setParams({ [key]: v }) });
  return html`
    <${Title} under="Replay" name=${name}><a class="button" href=${link(path`messages/${name}`, { from: from ?? 'start' })}>First messages</a><//>
    <${Card}>
      <${Range} topic=${name} from=${from} to=${to} />
      <div class="fields">
        <${TimeField} label="From" ...${bind('from')} />
        <${TimeField} label="Up to" ...${bind('to')} />
        <${Field} label="Read rate" options=${RATES} ...${bind('rate')} />
      </div>
      <hr />
      <${Loaded} from=${cost}>${(c) => html`<${Figures} of=${[
        ['Records', count(c.records)],
        ['Bytes', `≈ ${bytes(c.cold_bytes + c.hot_bytes)}`, `${bytes(c.cold_bytes)} from the store`],
        ['Requests', `≈ ${count(c.requests)}`, 'to the store'],
        ['Takes', c.seconds < 1 ? 'under 1 s' : span(c.seconds), `at ${speed(rate)}`],
      ]} />`}<//>
    <//>
    <div class="columns pair">
      <div class="stack">
        <${Card} title="Rewind a group" aside=${html`<${Action} label="Choose a group" kind="primary" dialog=${Rewind} topic=${name} range=${range} />`}>
          <p class="soft">Its consumers read again from the beginning of the range, and go on beyond its end. You see each partition’s offsets before anything changes.</p>
        <//>
        <${Export} topic=${name} range=${range} format=${format} />
      </div>
      ${cluster && html`<${Card} title="Effect on producers"><${Acks} cluster=${cluster} height=${130} /><${Traffic} cluster=${cluster} height=${130} /><//>`}
    </div>`;
}
