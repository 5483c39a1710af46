// Deleting a topic's oldest records, with a preview.
import { Dialog, useCommands } from '../actions.js';
import { count } from '../format.js';
import { Field, Figures, html, PositionFields, Problem, Table, useForm } from '../parts.js';
import { api, path, useAPI, withQuery } from '../state.js';
import { useTableLoss } from './table.js';

const Preview = ({ of }) => html`
  <${Figures} of=${[['Offsets deleted', count(of.deleted)], ['Offsets kept', count(of.kept)]]} />
  <${Table} label="Preview" rows=${of.changes} columns=${[
    ['Partition', (c) => c.partition],
    ['Begins at', (c) => count(c.before), 'number'],
    ['Will begin at', (c) => count(c.after), 'number'],
  ]} />`;

export function Trim({ topic, close }) {
  const [{ before, partition, name }, bind] = useForm({ before: '', partition: '' });
  const [tableLoss, withTable] = useTableLoss(topic.name, 'All rows before the new start are deleted, unless thermocline.table.erase is false. The preview does not count those.');

  const url = before && withQuery(path`topics/${topic.name}/trim`, { before, partition });
  const { data, error, fresh } = useAPI(url, { every: 5000 });
  const ready = Boolean(fresh && data.deleted > 0 && name === topic.name);
  const command = useCommands().kafka('topic', 'trim', topic.name, '--before', before || 'TIME', partition && ['--partition', partition], withTable);

  return html`<${Dialog} title="Trim ${topic.name}" verb="Trim" danger ready=${ready} done="${topic.name} is trimmed." close=${close}
      command=${command} run=${() => api('POST', url)}>
    <p>This deletes the oldest records for good. The others keep their offsets.</p>
    ${tableLoss}
    <div class="fields">
      <${PositionFields} label="Delete before" named=${{}} ...${bind('before')} />
      <${Field} label="Partition" type="number" min="0" max=${topic.partitions - 1} placeholder="All" ...${bind('partition')} />
    </div>
    ${error ? html`<${Problem} error=${error} />` : data && html`<${Preview} of=${data} />`}
    <${Field} label="Type its name to confirm" ...${bind('name')} />
  <//>`;
}
