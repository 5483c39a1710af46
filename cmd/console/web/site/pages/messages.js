// A topic's records: read, searched, followed, and one published.
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { Action, Command, Copy, useCommands } from '../actions.js';
import { bytes, count, exactText, fromBase64, hex, hexDump, isText, jsonTokens, moment, plural, quote, text, toBase64, wallClock, zoneName } from '../format.js';
import { Badge, Card, Choice, Empty, Field, html, PositionFields, Problem, Title, useForm } from '../parts.js';
import { api, apiURL, go, link, path, pause, setParams, useEvents, withQuery } from '../state.js';
import { Produce, readable, useTopicSchemas } from './produce.js';
import { subjectLink } from './schemas.js';

const PAGE = 50;
/** The page keeps so many messages, and makes so many reads before it asks whether to go on. */
const KEPT = 500;
const READS = 30;

/** Reads until a page is full, or, when live, until it is stopped. From the newest it reads backwards. */
function useMessages(topic, query, live) {
  const nothing = { messages: [], scanned: 0 };
  const [state, setState] = useState({ ...nothing, busy: true });
  const running = useRef();
  const changes = useEvents('changed');
  const stop = () => {
    running.current?.abort();
    setState((was) => ({ ...was, busy: false }));
  };
  const read = async (now) => {
    running.current?.abort();
    const { signal } = (running.current = new AbortController());
    const show = (change) => signal.aborted || setState((now = { ...now, ...change }));
    show({ busy: true, error: null });
    const back = query.from === 'newest' && !live;
    for (let found = 0, reads = 1; !signal.aborted; reads++) {
      try {
        const position = back ? { before: now.older?.cursor ?? 'end', limit: PAGE } : { cursor: now.cursor, limit: live && now.cursor ? KEPT : PAGE };
        const got = await api('GET', withQuery(path`topics/${topic}/messages`, { ...query, ...position }), { signal });
        found += got.messages.length;
        const all = back ? [...got.messages, ...now.messages] : [...now.messages, ...got.messages];
        show({ ...got, older: got.older, left: back ? got.older.left : got.left, error: null, scanned: now.scanned + got.scanned, messages: back ? all.slice(0, KEPT) : all.slice(-KEPT) });
      } catch (error) {
        show({ error });
      }
      if (live) await pause(1000);
      else if (now.error || !now.left || found >= PAGE || reads >= READS) break;
    }
    show({ busy: false });
  };
  const asked = JSON.stringify([query, changes]);
  const answered = useRef();
  useEffect(() => {
    const same = answered.current === asked;
    answered.current = asked;
    if (same && !live) stop(); // what was seen live stays
    else read(nothing);
    return () => running.current?.abort();
  }, [asked, live]);
  return { ...state, stop, more: () => read(state), again: () => read(nothing) };
}

/** The beginning of some bytes, on one line. */
function glimpse(base64, most = 400) {
  if (base64 == null) return html`<em>null</em>`;
  const raw = fromBase64(base64.slice(0, most));
  return isText(raw) ? text(raw) : hex(raw);
}

/** Says why consumers that use the registry cannot read a value, if the topic's values have a schema. */
function flaw(m, hasSchema) {
  if (!hasSchema || m.value == null || m.decoded_value?.json != null) return null;
  return m.decoded_value ? 'Not decoded' : 'No schema';
}

function Opened({ topic, message, hasSchema }) {
  const [{ m, error }, setWhole] = useState({ m: message });
  const raw = useMemo(() => fromBase64(m.value ?? ''), [m]);
  const value = readable(m, 'value');
  const content = useMemo(() => fromBase64(value ?? ''), [value]);
  const tokens = useMemo(() => jsonTokens(text(content)), [content]);
  const [chosen, choose] = useState();
  const form = chosen ?? (tokens ? 'json' : isText(content) ? 'text' : 'hex');
  const here = { partition: m.partition, from: `offset:${m.offset}` };
  const loadMore = () => api('GET', withQuery(path`topics/${topic}/messages`, { ...here, limit: 1 }))
    .then((got) => setWhole({ m: got.messages.find((one) => one.offset === m.offset) ?? m }), (error) => setWhole({ m, error }));
  const shown = form === 'hex' ? hexDump(raw) : (form === 'json' && tokens?.map(([kind, t]) => (kind ? html`<span class=${kind}>${t}</span>` : t))) || text(content);
  return html`<div class="opened">
    <div class="row">
      <${Choice} label="Show as" options=${{ ...(tokens && { json: 'JSON' }), text: 'Text', hex: 'Hex' }} value=${form} set=${choose} />
      <small>${wallClock(m.timestamp_ms).replace('T', ' ')} ${zoneName()} · ${m.cut && `shortened: ${bytes(raw.length)} of `}${bytes(m.size)}</small>
      ${m.cut && m === message && html`<button class="quiet" onClick=${loadMore}>Show more</button>`}
      ${!m.cut && m.value != null && html`<${Copy} label=${exactText(value) == null ? 'Copy as base64' : 'Copy value'} text=${exactText(value) ?? value} />`}
      <${Action} label="Publish again" kind="quiet" dialog=${Produce} topic=${topic} original=${m} disabled=${m.cut} />
      <a href=${link(path`messages/${topic}`, here)}>Read on from here</a>
    </div>
    <${Problem} error=${error} />
    <pre class=${form} tabindex="0">${m.value == null ? 'null (a tombstone)' : shown}</pre>
    <dl class="headers">
      <dt>Key</dt><dd><code>${glimpse(readable(m, 'key'), Infinity)}</code></dd>
      ${m.decoded_value && html`<dt>Schema</dt><dd>${m.decoded_value.subject && subjectLink(m.decoded_value.subject, m.decoded_value.version)} <small>${m.decoded_value.error}</small></dd>`}
      ${!m.decoded_value && flaw(m, hasSchema) && html`<dt>Schema</dt><dd>None. Consumers that use the schema registry cannot read this value.</dd>`}
      ${m.headers?.map((header) => html`<dt>Header <code>${glimpse(toBase64(header.key))}</code></dt><dd><code>${glimpse(header.value, Infinity)}</code></dd>`)}
    </dl>
  </div>`;
}

function Message({ topic, message: m, hasSchema }) {
  const mark = flaw(m, hasSchema);
  const [open, setOpen] = useState(false);
  return useMemo(() => html`<details class="message" onToggle=${(e) => setOpen(e.target.open)}>
    <summary><time>${moment(m.timestamp_ms)}</time><span>${m.partition} · ${m.offset}</span><code>${glimpse(readable(m, 'key'))}</code><code>${mark && html`<${Badge} level="warning">${mark}<//> `}${glimpse(readable(m, 'value'))}</code></summary>
    ${open && html`<${Opened} topic=${topic} message=${m} hasSchema=${hasSchema} />`}
  </details>`, [m, open, hasSchema]);
}

const filters = (query) => Boolean(query.key || query.text || query.find || query.header || query.field);

/** The commands that apply the filters to the output of consume --format json. */
function pipeline({ key, text: exact, find, header, field }) {
  const json = JSON.stringify;
  const split = (filter) => filter.match(/([^=]*)(?:=(.*))?/s).slice(1);
  const select = (test) => `jq -c ${quote(`select(${test})`)}`;
  const byHeader = ([name, value]) => select(`any(.headers[]?; .key == ${json(name)}${value == null ? '' : ` and .value == ${json(value)}`})`);
  const byField = ([name, value]) => select(`.value | try ((fromjson? // .) | any(paths as $p | [($p | map(tostring) | join(".")), (getpath($p) | tostring)]; .[0] == ${json(name)}${value == null ? '' : ` and .[1] == ${json(value)}`}))`);
  return [
    key && `grep -F -e ${quote(`"key":${json(key)}`)}`,
    exact && `grep -F -e ${quote(json(exact).slice(1, -1))}`,
    find && `grep -i -F -e ${quote(json(find).slice(1, -1))}`,
    header && byHeader(split(header)),
    field && byField(split(field)),
  ].filter(Boolean);
}

function Search({ topic, query, live }) {
  const [form, bind] = useForm(query);
  const submit = (event) => {
    event.preventDefault();
    const newest = form.from === 'newest';
    // Who looks for something means the whole topic, not its last page.
    go(path`messages/${topic}`, { ...form, from: newest && !live && filters(form) ? 'start' : form.from, live: newest ? live : null });
  };
  return html`<form class="fields" onSubmit=${submit}>
    <${PositionFields} label="From" named=${{ newest: 'The newest', start: 'The start' }} ...${bind('from')} />
    <${Field} label="Partition" type="number" min="0" placeholder="All" ...${bind('partition')} />
    <${Field} label="Key is" ...${bind('key')} />
    <${Field} label="Contains" type="search" placeholder="Any case" ...${bind('find')} />
    ${query.text && html`<${Field} label="Contains exactly" ...${bind('text')} />`}
    <${Field} label="JSON field" placeholder="a.b=value" ...${bind('field')} />
    <${Field} label="Header" placeholder="name=value" ...${bind('header')} />
    <button class="primary">Show</button>
  </form>`;
}

export function Messages({ name, params }) {
  const { from = 'newest', partition, key, text: exact, find, header, field, live } = params;
  const query = { from, partition, key, text: exact, find, header, field };
  const { messages, scanned, left, older, busy, error, stop, more, again } = useMessages(name, query, live);
  const newest = from === 'newest';
  const searches = filters(query);
  const decodes = messages.some((m) => m.decoded_key || m.decoded_value?.json);
  // Subjects may be named after records, so decoded values also show that the topic has schemas.
  const hasSchema = Boolean(useTopicSchemas(name).data?.value) || messages.some((m) => m.decoded_value?.json);
  const stale = newest && !older; // what a live tail has left
  const progress = live ? `Live: up to ${KEPT} records a second`
    : [plural(messages.length, 'message'), newest && 'the newest first', searches && `${count(scanned)} searched`, left > 0 && !stale && `${count(left)} ${newest ? 'older' : 'further on'}`].filter(Boolean).join(' · ');
  const command = [
    useCommands().kafka('consume', name, `--from=${newest ? -PAGE : from}`, partition && ['--partition', partition], !live && '--until-end', decodes && '--decode', '--format', 'json'),
    ...pipeline(query),
  ].join(' | ');
  return html`
    <${Title} under="Messages" name=${name}>
      <a class="button" href=${link(path`topics/${name}`)}>Waterline</a>
      <a class="button" download title="All records that match, from ${newest ? 'the start' : 'the chosen position'} on"
        href=${apiURL(withQuery(path`topics/${name}/export`, { ...query, from: newest ? null : from, format: 'csv', decode: decodes ? 1 : null }))}>Export CSV</a>
      <${Action} label="Produce" dialog=${Produce} topic=${name} />
      <button onClick=${() => setParams(live ? { live: null } : { live: 1, from: null })}>${live ? html`<i class="live" />Stop` : 'Tail live'}</button>
    <//>
    <${Card}><${Search} key=${JSON.stringify(query)} topic=${name} query=${query} live=${live} /><//>
    <${Card} aside=${html`<small aria-busy=${busy && !live}>${progress}</small>${busy && !live && html`<button class="quiet" onClick=${stop}>Stop</button>`}`}>
      <${Problem} error=${error} />
      ${messages.length > 0 ? html`<div class="messages">
        <div class="heading wide" aria-hidden="true"><span>Time (${zoneName()})</span><span>Partition · offset</span><span>Key</span><span>Value</span></div>
        ${(newest ? messages.toReversed() : messages).map((m) => html`<${Message} key="${m.partition}/${m.offset}" topic=${name} message=${m} hasSchema=${hasSchema} />`)}
      </div>` : !error && html`<${Empty}>${live ? 'Waiting for records…' : busy ? 'Reading…' : left ? 'Nothing so far.' : searches ? 'No record matches.' : 'No records here.'}<//>`}
      ${!live && (stale ? !busy && html`<button onClick=${again}>Show the newest</button>`
        : left > 0 && html`<button disabled=${busy} onClick=${more}>${newest ? 'Older messages' : searches ? 'Search on' : 'Read on'}</button>`)}
      <${Command}>${command}<//>
    <//>`;
}
