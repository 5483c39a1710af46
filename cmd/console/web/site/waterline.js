// Where each partition's records are, over time.
import { useState } from 'preact/hooks';
import { count, iso, moment, zoneName } from './format.js';
import { Badge, Bar, html, Key, Table } from './parts.js';
import { go, link, path } from './state.js';

/** Half a minute beside a year would be invisible: the hot end gets this much of the axis at least. */
const HOT_SHARE = 0.15;

const between = (x, [x0, x1], [y0, y1]) => y0 + (y1 - y0) * (x1 > x0 ? Math.min(1, Math.max(0, (x - x0) / (x1 - x0))) : 1);

/** One axis for all partitions: linear on both sides of the oldest hot record. */
function axisOf(lines) {
  const times = lines.flatMap((w) => [w.first_ms, w.first_hot_ms, w.last_ms]).filter((t) => t != null);
  const [first, last] = [Math.min(...times), Math.max(...times)];
  if (!(last > first)) return null;
  const turn = Math.min(last, ...lines.map((w) => w.first_hot_ms ?? last));
  const even = between(turn, [first, last], [0, 1]);
  const bend = turn < last ? Math.min(even, 1 - HOT_SHARE) : 1;
  return {
    first,
    last,
    stretched: bend < even,
    place: (t) => (t < turn ? between(t, [first, turn], [0, bend]) : between(t, [turn, last], [bend, 1])),
    time: (x) => (x < bend ? between(x, [0, bend], [first, turn]) : between(x, [bend, 1], [turn, last])),
  };
}

/** Where a partition's bar begins, turns hot and ends, and what a point of it stands for. */
function layout(w, axis) {
  const times = [w.first_ms, w.first_hot_ms ?? w.last_ms, w.last_ms];
  if (axis && times[0] <= times[1] && times[1] <= times[2]) {
    const time = (x) => Math.round(Math.min(w.last_ms, Math.max(w.first_ms, axis.time(x))));
    return { marks: times.map(axis.place), at: (x) => ({ from: iso(time(x)), label: moment(time(x)) }) };
  }
  // Timestamps are missing, or do not rise: offsets do.
  const offset = (x) => Math.round(between(x, [0, 1], [w.log_start, w.high_watermark - 1]));
  return {
    marks: [0, between(w.tiered_end, [w.log_start, w.high_watermark], [0, 1]), 1],
    at: (x) => ({ from: `offset:${offset(x)}`, label: `offset ${count(offset(x))}` }),
  };
}

const percent = (x) => `${100 * x}%`;

function Line({ topic, partition, waterline: w, axis }) {
  const [pointed, point] = useState(null);
  if (!w) return html`<${Badge} level="critical">no leader responds<//>`;
  if (w.log_start >= w.log_end) return html`<small>empty</small>`;
  const { marks: [begin, turn, end], at } = layout(w, axis);
  const under = ({ clientX, currentTarget }) => {
    const { left, right } = currentTarget.getBoundingClientRect();
    return between(clientX, [left, right], [0, 1]);
  };
  const step = (event) => {
    const by = { ArrowLeft: -0.02, ArrowRight: 0.02 }[event.key];
    if (by) point(Math.min(end, Math.max(begin, (pointed ?? begin) + by)));
  };
  const there = (x) => [path`messages/${topic}`, { partition, from: at(x).from }];
  const open = (event) => {
    if (!event.detail || event.ctrlKey || event.metaKey) return; // the link is right
    event.preventDefault();
    go(...there(under(event))); // a finger has pointed nowhere before
  };
  return html`<a class="waterline" href=${link(...there(pointed ?? begin))} aria-label="Messages of partition ${partition} from ${at(pointed ?? begin).label}; arrow keys move"
      onPointerMove=${(e) => point(under(e))} onPointerLeave=${() => point(null)} onBlur=${() => point(null)} onKeyDown=${step} onClick=${open}>
    <span style=${{ width: percent(begin) }} />
    ${w.tiered_end > w.log_start && html`<i class="cold" style=${{ width: percent(turn - begin) }} />`}
    ${w.high_watermark > w.tiered_end && html`<i class="hot" style=${{ width: percent(end - turn) }} />`}
    ${w.log_end > w.high_watermark && html`<i class="violet" />`}
    ${pointed != null && html`<span class="pointer" style=${{ left: percent(pointed) }}><b>${at(pointed).label}</b></span>`}
  </a>`;
}

export function Waterlines({ topic, partitions }) {
  const axis = axisOf(partitions.flatMap((p) => p.waterline ?? []));
  const heading = axis ? html`<span class="axis"><span>${moment(axis.first)}</span><span>${moment(axis.last)} ${zoneName()}</span></span>` : 'Offsets';
  const records = (p) => p.waterline && p.waterline.high_watermark - p.waterline.log_start;
  const most = Math.max(...partitions.map((p) => records(p) ?? 0));
  return html`
    <${Table} label="Partitions" rows=${partitions} id=${(p) => p.partition} columns=${[
      ['Partition', (p) => p.partition],
      [heading, (p) => html`<${Line} topic=${topic} axis=${axis} ...${p} />`, 'fill'],
      ['Records, at most', (p) => html`<div class="share">${count(records(p))}<${Bar} parts=${[['faint', records(p)]]} of=${most} /></div>`, 'number'],
      ['Log start', (p) => count(p.waterline?.log_start), 'number wide'],
      ['Tiered end', (p) => count(p.waterline?.tiered_end), 'number wide'],
      ['High watermark', (p) => count(p.waterline?.high_watermark), 'number wide'],
      ['Leader', (p) => count(p.waterline?.leader), 'number wide'],
    ]} />
    <div class="row legend">
      <${Key} kind="cold">Cold: in the object store<//>
      <${Key} kind="hot">Hot: in the brokers’ logs, not uploaded yet${axis?.stretched && ' (enlarged)'}<//>
      <${Key} kind="violet">Not acknowledged yet<//>
    </div>`;
}
