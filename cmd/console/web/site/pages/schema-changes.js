// The dialogs that register, check and delete schemas.
import { useState } from 'preact/hooks';
import { Dialog, useCommands } from '../actions.js';
import { pairs } from '../format.js';
import { Field, Finding, html, Problem, useForm } from '../parts.js';
import { api, go, path } from '../state.js';

export const TYPES = { AVRO: 'Avro', PROTOBUF: 'Protobuf', JSON: 'JSON Schema' };
const FILES = { AVRO: 'schema.avsc', PROTOBUF: 'schema.proto', JSON: 'schema.json' };

/** The registry's number for a subject's latest version. */
const LATEST = -1;

const writeReferences = (references = []) => references.map((r) => `${r.name}=${r.subject}:${r.version}`).join('\n');

/** Reads lines of NAME=SUBJECT[:VERSION], as the command's --reference takes them. */
function readReferences(lines) {
  return pairs(lines).map(([name, target]) => {
    const [, subject = target, version = 'latest'] = target.match(/^(.+):(\d+|latest)$/) ?? [];
    return { name, subject, version: version === 'latest' ? LATEST : +version };
  });
}

function Verdict({ of: { result, error } }) {
  if (error) return html`<${Problem} error=${error} />`;
  if (!result) return html`<p class="soft" role="status">Checking…</p>`;
  if (result.compatible) return html`<div role="status"><${Finding} of=${{ level: 'ok', what: 'The schema is valid and compatible.' }} /></div>`;

  return html`
    <div role="status"><${Finding} of=${{ level: 'critical', what: 'The schema is not compatible.' }} /></div>
    <ul class="reasons" tabindex="0" aria-label="Reasons">${result.reasons.map((reason) => html`<li>${reason}</li>`)}</ul>`;
}

/** A new version of `subject` that begins as `from`, or a schema for a subject that is still to be named. */
export function Register({ subject: fixed, suggested = '', from, close }) {
  const [{ subject, type, text, references }, bind] = useForm({
    subject: fixed ?? suggested,
    type: from?.type ?? 'AVRO',
    text: from?.text ?? '',
    references: writeReferences(from?.references),
  });
  const body = { type, text, references: readReferences(references) };

  // A verdict is shown only for as long as the form has what was checked.
  const form = JSON.stringify([subject, body]);
  const [verdict, setVerdict] = useState();
  const check = async () => {
    setVerdict({ form });
    const outcome = await api('POST', path`schemas/${subject}/check`, { body }).then((result) => ({ result }), (error) => ({ error }));
    setVerdict({ form, ...outcome });
  };

  const register = async () => {
    setVerdict();
    const registered = await api('POST', path`schemas/${subject}/versions`, { body });
    go(path`schemas/${subject}`, { version: registered.version });
    return registered;
  };

  const referenceFlags = pairs(references).map((pair) => ['--reference', pair.join('=')]);
  const command = useCommands().kafka('schema', 'register', subject || 'SUBJECT', FILES[type], '--type', type.toLowerCase(), referenceFlags);
  const checkButton = html`<button type="button" disabled=${!subject || !text} onClick=${check}>Check</button>`;

  return html`<${Dialog} title=${fixed ? `New version of ${fixed}` : 'New schema'} verb="Register" beside=${checkButton} close=${close}
      command=${command} run=${register} done=${(v) => `The schema is version ${v.version} of ${subject}, with the id ${v.id}.`}>
    <div class="fields">
      ${!fixed && html`<${Field} label="Subject" required placeholder="orders-value" ...${bind('subject')} />`}
      <${Field} label="Format" options=${TYPES} ...${bind('type')} />
    </div>
    <${Field} label="Schema" rows="11" required ...${bind('text')} />
    <${Field} label="References" rows="1" hint="One NAME=SUBJECT:VERSION to a line, for types and imports that other subjects define." ...${bind('references')} />
    ${verdict?.form === form && html`<${Verdict} of=${verdict} />`}
  <//>`;
}

const LEVELS = {
  BACKWARD: 'A new version can read the records of the latest one.',
  BACKWARD_TRANSITIVE: 'A new version can read the records of all earlier ones.',
  FORWARD: 'The latest version can read the records of a new one.',
  FORWARD_TRANSITIVE: 'All earlier versions can read the records of a new one.',
  FULL: 'A new version and the latest one can read each other’s records.',
  FULL_TRANSITIVE: 'A new version and all earlier ones can read each other’s records.',
  NONE: 'Any valid schema is accepted.',
};

export function Level({ subject, level: current, close }) {
  const [{ level }, bind] = useForm({ level: current });

  return html`<${Dialog} title="Compatibility of ${subject}" verb="Save" done="The level is saved." close=${close}
      command=${useCommands().kafka('schema', 'config', subject, '--level', level)}
      run=${() => api('PUT', path`schemas/${subject}/level`, { body: { level } })}>
    <${Field} label="Level" options=${Object.keys(LEVELS)} hint=${LEVELS[level]} ...${bind('level')} />
  <//>`;
}

/** Deletes one version, or without `version` all. */
export function DeleteSchema({ subject, version, close }) {
  const what = version ? `version ${version} of ${subject}` : subject;
  const run = version
    ? () => api('DELETE', path`schemas/${subject}/versions/${version}`)
    : () => api('DELETE', path`schemas/${subject}`).then(() => go('schemas'));

  return html`<${Dialog} title="Delete ${what}" verb="Delete" danger done="The ${version ? 'version' : 'subject'} is deleted." close=${close}
      command=${useCommands().kafka('schema', 'delete', subject, version && ['--version', version])} run=${run}>
    <p>Producers no longer find ${version ? 'this version' : 'its versions'}, and new versions are not compared with ${version ? 'it' : 'them'}. Existing records can still be decoded.</p>
  <//>`;
}
