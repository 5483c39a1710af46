// The object store: how it answers, whether it is whole, and what it could bring back.
import { Action, Command, Dialog, useCommands } from '../actions.js';
import { ago, bytes, count, NONE, plural, span, sum } from '../format.js';
import { Badge, Card, Field, Figures, Finding, html, Loaded, Table, Title, useForm } from '../parts.js';
import { api, useShared } from '../state.js';

/** Ends the sentence "If all brokers died now, …". */
export function rehearsal(r) {
  if (r.taken_by) return 'no new records could be restored: another cluster has taken over the store.';
  if (!r.cut) return 'the cluster could not be restored yet: the store has no checkpoint.';
  if (r.untold_shards) return `the uploaded records could be restored; the loss is unknown for ${plural(r.untold_shards, 'shard')}.`;
  if (!r.lost_bytes) return 'every record could be restored from the store.';
  return `all but the last ${span(Math.ceil(r.lost_records_seconds))} of records could be restored from the store.`;
}

const KINDS = { 'dry-run': 'Check only', orphans: 'Check, and delete orphans', verify: 'Read and verify every object, and delete orphans' };

function Scrub({ close }) {
  const [{ kind }, bind] = useForm({ kind: 'dry-run' });
  const run = async () => {
    const { shards } = await api('POST', 'scrub', { body: { dry_run: kind === 'dry-run', verify: kind === 'verify' } });
    const failed = shards.find((s) => s.error);
    if (failed) throw new Error(`Shard ${failed.shard}: ${failed.error}`);
    return `${plural(sum(shards, (s) => s.report.objects), 'object')} checked, ${count(sum(shards, (s) => s.report.damaged))} damaged.`;
  };
  return html`<${Dialog} title="Scrub the store" verb="Scrub" run=${run} done=${String} close=${close} command=${useCommands().http('scrub', kind !== 'orphans' && `--${kind}`)}>
    <p>Compares what is in the store with what should be. Orphans are left by interrupted uploads. It runs while this tab is open.</p>
    <${Field} label="How" options=${KINDS} ...${bind('kind')} />
  <//>`;
}

const damage = (d) => ({
  level: 'critical',
  what: `${d.object}: ${d.problem}`,
  do: d.records?.map((r) => `${r.topic}/${r.partition}, offsets ${r.first} to ${r.last}`).join('; '),
});

const Rehearsal = ({ restore: r, at_ms: now }) => html`<${Card} title="Disaster recovery">
  <p>If all brokers died now, ${rehearsal(r)}</p>
  <${Figures} of=${[
    ['Would be lost', bytes(r.lost_bytes), 'not uploaded yet'],
    ['Offsets go back', span(Math.ceil(r.lost_state_seconds)), 'groups would read that again'],
    ['Latest checkpoint', r.cut ? ago(r.written_ms, now) : NONE, 'topics, settings, users'],
    ['Oldest restore point', r.cut ? ago(r.oldest_ms, now) : NONE, 'restore.window.ms'],
    ['Age of the copy', r.copy?.checkpoint ? span(Math.ceil(r.copy.age_seconds)) : NONE, r.copy ? r.copy.failure || 'in the second store' : 'store.copy.url is not set'],
  ]} />
  <${Command}>thermocline restore --config broker.yaml --dry-run<//>
<//>`;

export function Store() {
  const { cluster, session } = useShared();
  const found = ({ report: r }) => html`<${Badge} level=${r.damaged ? 'critical' : 'ok'}>${r.damaged ? `${count(r.damaged)} damaged` : 'intact'}<//>`;
  return html`
    <${Title} name="Store" about=${html`<code>${cluster.data?.store.url}</code>`}><${Action} label="Scrub now" dialog=${Scrub} disabled=${!session.administers} /><//>
    <${Loaded} from=${cluster}>${(c) => html`
      <${Rehearsal} ...${c} />
      <div class="columns pair">
        <${Card} title="Requests" aside=${html`<small>All brokers, last five minutes; failed requests are retried</small>`}>
          <${Table} label="Requests" rows=${c.store.operations} empty="None yet." columns=${[
            ['Kind', (o) => o.name.toUpperCase()],
            ['Calls', (o) => count(o.calls), 'number'],
            ['Errors', (o) => (o.failures && c.store.fails_for.length ? html`<${Badge} level="critical">${count(o.failures)}<//>` : count(o.failures)), 'number'],
            ['Mean latency', (o) => span(o.calls ? o.seconds / o.calls : null), 'number'],
            ['Bytes', (o) => bytes(['put', 'get'].includes(o.name) ? o.bytes : null), 'number wide'],
          ]} />
        <//>
        <${Card} title="Last scrub">
          ${c.shards.flatMap((s) => s.scrub?.report.damage ?? []).map((d) => html`<${Finding} of=${damage(d)} />`)}
          <${Table} label="Scrubs" rows=${c.shards.flatMap((s) => s.scrub ?? [])} empty="None since the brokers have started. By default they scrub once a day." columns=${[
            ['Shard', (s) => s.shard],
            ['When', (s) => ago(s.at_ms, c.at_ms)],
            ['Objects', (s) => count(s.report.objects), 'number'],
            ['Orphans', (s) => count(s.report.orphans), 'number wide'],
            ['Result', found, 'number'],
          ]} />
        <//>
      </div>`}
    <//>`;
}
