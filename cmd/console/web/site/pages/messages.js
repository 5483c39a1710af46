// A topic's records: read, searched, followed, and one published.
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { Action, Command, Dialog, useCommands } from '../actions.js';
import { bytes, count, fromBase64, hex, hexDump, iso, isText, jsonTokens, moment, pairs, plural, quote, text, toBase64 } from '../format.js';
import { Card, Choice, Empty, Field, html, PositionFields, Problem, Title, useForm } from '../parts.js';
import { api, go, link, path, pause, setParams, useEvents, withQuery } from '../state.js';

const PAGE = 50;
/** The page keeps so many messages, and makes so many reads before it asks whether to go on. */
const KEPT = 500;
const READS = 30;

/** Reads until a page is full, or, when live, until it is stopped. */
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
    for (let found = 0, reads = 1; !signal.aborted; reads++) {
      try {
        const got = await api('GET', withQuery(path`topics/${topic}/messages`, { ...query, cursor: now.cursor, limit: live && now.cursor ? KEPT : PAGE }), { signal });
        found += got.messages.length;
        show({ ...got, error: null, scanned: now.scanned + got.scanned, messages: [...now.messages, ...got.messages].slice(-KEPT) });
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
    else read(same ? state : nothing);
    return () => running.current?.abort();
  }, [asked, live]);
  return { ...state, stop, more: () => read(state) };
}

/** The beginning of some bytes, on one line. */
function glimpse(base64, most = 400) {
  if (base64 == null) return html`<em>null</em>`;
  const raw = fromBase64(base64.slice(0, most));
  return isText(raw) ? text(raw) : hex(raw);
}

function Opened({ topic, message }) {
  const [{ m, error }, setWhole] = useState({ m: message });
  const raw = useMemo(() => fromBase64(m.value ?? ''), [m]);
  const tokens = useMemo(() => jsonTokens(text(raw)), [raw]);
  const [chosen, choose] = useState();
  const form = chosen ?? (tokens ? 'json' : isText(raw) ? 'text' : 'hex');
  const here = { partition: m.partition, from: `offset:${m.offset}` };
  const loadMore = () => api('GET', withQuery(path`topics/${topic}/messages`, { ...here, limit: 1 }))
    .then((got) => setWhole({ m: got.messages.find((one) => one.offset === m.offset) ?? m }), (error) => setWhole({ m, error }));
  const shown = form === 'hex' ? hexDump(raw) : (form === 'json' && tokens?.map(([kind, t]) => (kind ? html`<span class=${kind}>${t}</span>` : t))) || text(raw);
  return html`<div class="opened">
    <div class="row">
      <${Choice} label="Show as" options=${{ ...(tokens && { json: 'JSON' }), text: 'Text', hex: 'Hex' }} value=${form} set=${choose} />
      <small>${iso(m.timestamp_ms)} · ${m.cut && `shortened: ${bytes(raw.length)} of `}${bytes(m.size)}</small>
      ${m.cut && m === message && html`<button class="quiet" onClick=${loadMore}>Show more</button>`}
      <a href=${link(path`messages/${topic}`, here)}>Read on from here</a>
    </div>
    <${Problem} error=${error} />
    <pre class=${form} tabindex="0">${m.value == null ? 'null (a tombstone)' : shown}</pre>
    <dl class="headers">
      <dt>Key</dt><dd><code>${glimpse(m.key, Infinity)}</code></dd>
      ${m.headers?.map((header) => html`<dt>Header <code>${glimpse(toBase64(header.key))}</code></dt><dd><code>${glimpse(header.value, Infinity)}</code></dd>`)}
    </dl>
  </div>`;
}

function Message({ topic, message: m }) {
  const [open, setOpen] = useState(false);
  return useMemo(() => html`<details class="message" onToggle=${(e) => setOpen(e.target.open)}>
    <summary><time>${moment(m.timestamp_ms)}</time><span>${m.partition} · ${m.offset}</span><code>${glimpse(m.key)}</code><code>${glimpse(m.value)}</code></summary>
    ${open && html`<${Opened} topic=${topic} message=${m} />`}
  </details>`, [m, open]);
}

function Search({ topic, query, live }) {
  const [form, bind] = useForm(query);
  const submit = (event) => {
    event.preventDefault();
    const newest = form.from === 'newest';
    // Who looks for something means the whole topic, not its last page.
    go(path`messages/${topic}`, { ...form, from: newest && !live && (form.key || form.text) ? 'start' : form.from, live: newest ? live : null });
  };
  return html`<form class="fields" onSubmit=${submit}>
    <${PositionFields} label="From" named=${{ newest: 'The newest', start: 'The start' }} ...${bind('from')} />
    <${Field} label="Partition" type="number" min="0" placeholder="All" ...${bind('partition')} />
    <${Field} label="Key is" ...${bind('key')} />
    <${Field} label="Contains" type="search" ...${bind('text')} />
    <button class="primary">Show</button>
  </form>`;
}

export function Messages({ name, params }) {
  const { from = 'newest', partition, key, text: wanted, live } = params;
  const query = { from, partition, key, text: wanted };
  const { messages, scanned, left, busy, error, stop, more } = useMessages(name, query, live);
  const newest = from === 'newest';
  const searches = key || wanted;
  const progress = live ? `Live: up to ${KEPT} records a second`
    : [plural(messages.length, 'message'), newest && 'the newest first', searches && `${count(scanned)} searched`, left > 0 && `${count(left)} further on`].filter(Boolean).join(' · ');
  const command = [
    useCommands().kafka('consume', name, `--from=${newest ? -PAGE : from}`, partition && ['--partition', partition], !live && '--until-end', '--format', 'json'),
    ...[key && `"key":${JSON.stringify(key)}`, wanted && JSON.stringify(wanted).slice(1, -1)].filter(Boolean).map((part) => `grep -F -e ${quote(part)}`),
  ].join(' | ');
  return html`
    <${Title} under="Messages" name=${name}>
      <a class="button" href=${link(path`topics/${name}`)}>Waterline</a>
      <${Action} label="Produce" dialog=${Produce} topic=${name} />
      <button onClick=${() => setParams(live ? { live: null } : { live: 1, from: null })}>${live ? html`<i class="live" />Stop` : 'Tail live'}</button>
    <//>
    <${Card}><${Search} key=${JSON.stringify(query)} topic=${name} query=${query} live=${live} /><//>
    <${Card} aside=${html`<small aria-busy=${busy && !live}>${progress}</small>${busy && !live && html`<button class="quiet" onClick=${stop}>Stop</button>`}`}>
      <${Problem} error=${error} />
      ${messages.length > 0 ? html`<div class="messages">
        <div class="heading wide" aria-hidden="true"><span>Time (UTC)</span><span>Partition · offset</span><span>Key</span><span>Value</span></div>
        ${(newest ? messages.toReversed() : messages).map((m) => html`<${Message} key="${m.partition}/${m.offset}" topic=${name} message=${m} />`)}
      </div>` : !error && html`<${Empty}>${live ? 'Waiting for records…' : busy ? 'Reading…' : left ? 'Nothing so far.' : searches ? 'No record matches.' : 'No records here.'}<//>`}
      ${left > 0 && !live && html`<button disabled=${busy} onClick=${more}>${searches ? 'Search on' : 'Read on'}</button>`}
      <${Command}>${command}<//>
    <//>`;
}

function Produce({ topic, close }) {
  const [{ key, value, headers, partition }, bind] = useForm({ key: '', value: '', headers: '', partition: '' });
  const body = {
    key: key ? toBase64(key) : undefined,
    value: toBase64(value),
    partition: partition ? +partition : undefined,
    headers: pairs(headers).map(([k, v]) => ({ key: k, value: toBase64(v) })),
  };
  // With a key the command takes one line.
  const separator = key.includes('|') ? '\t' : '|';
  const input = key ? key + separator + value.replaceAll('\n', ' ') : value;
  const command = useCommands().kafka('produce', topic, key ? ['--key-separator', separator] : ['--input', 'file'],
    partition && ['--partition', partition], pairs(headers).map((p) => ['--header', p.join('=')]));
  return html`<${Dialog} title="Produce to ${topic}" verb="Publish" done=${(at) => `Published to partition ${at.partition} at offset ${at.offset}.`} close=${close}
      command="printf %s ${quote(input)} | ${command}" run=${() => api('POST', path`topics/${topic}/messages`, { body })}>
    <div class="fields">
      <${Field} label="Key" placeholder="None" ...${bind('key')} />
      <${Field} label="Partition" type="number" min="0" placeholder="By the key" ...${bind('partition')} />
    </div>
    <${Field} label="Value" rows="5" ...${bind('value')} />
    <${Field} label="Headers" rows="2" hint="One key=value to a line." ...${bind('headers')} />
  <//>`;
}
