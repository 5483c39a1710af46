// Every change is made in a dialog that shows the command which does the same.
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { quote } from './format.js';
import { html, Problem } from './parts.js';
import { useShared } from './state.js';

const line = (...words) => words.flat(Infinity).filter((w) => w || w === 0).map((w) => quote(String(w))).join(' ');

/** Writes command lines for this cluster and user. Words may be lists; empty ones are left out. */
export function useCommands() {
  const { logged_in, principal, bootstrap: { address, sasl, tls } } = useShared().session;
  const user = logged_in && ['--user', principal.replace('User:', '')];
  const authority = ['--tls-ca', 'ca.pem'];
  return {
    plain: (...words) => line('thermocline', words),
    kafka: (...words) => line('thermocline', words, address !== '127.0.0.1:9092' && ['-b', address], sasl && user, tls && authority),
    http: (...words) => line('thermocline', words, location.host !== '127.0.0.1:9644' && ['--http', location.host], user, location.protocol === 'https:' && authority),
    apache: (tool, ...words) => line(tool, '--bootstrap-server', address, (sasl || tls) && ['--command-config', 'client.properties'], words),
  };
}

/** A button that copies a text. The event works on plain HTTP too, where navigator.clipboard does not exist. */
export function Copy({ label, text }) {
  const [copied, setCopied] = useState();
  const put = (event) => {
    event.clipboardData.setData('text/plain', text);
    event.preventDefault();
    setCopied(text);
  };
  const copy = (click) => {
    addEventListener('copy', put);
    getSelection().selectAllChildren(click.currentTarget); // Safari copies nothing without a selection
    document.execCommand('copy');
    getSelection().removeAllRanges();
    removeEventListener('copy', put);
  };
  return html`<button type="button" class="quiet" onClick=${copy}>${copied === text ? 'Copied' : label}</button>`;
}

export function Command({ children }) {
  return html`<div class="command">
    <code>${children.split(/(?<= )(--?[a-z-]{1,30})/).map((part, i) => (i % 2 ? html`<span class="flag">${part}</span>` : part))}</code>
    <${Copy} label="Copy" text=${children} />
  </div>`;
}

/** A button that opens `dialog` with the other properties, and `close`. */
export function Action({ label, kind, dialog, disabled, ...props }) {
  const [open, setOpen] = useState(false);
  const { read_only } = useShared().session;
  return html`
    <button type="button" class=${kind} disabled=${read_only || disabled} title=${read_only ? 'Read-only from other machines, until the cluster has users' : null} onClick=${() => setOpen(true)}>${label}</button>
    ${open && html`<${dialog} ...${props} close=${() => setOpen(false)} />`}`;
}

/** Runs a form's work, and keeps what comes of it. */
export function useSubmit(work) {
  const [state, setState] = useState({});
  const submit = (event) => {
    event.preventDefault();
    setState({ busy: true });
    work().then(() => setState({}), (error) => setState({ error }));
  };
  return { ...state, submit };
}

/** A form over the page. `run` makes the change, and `done` says that it is made. `beside` is a further button. */
export function Dialog({ title, verb, danger, ready = true, command, run, done, close, beside, children }) {
  const id = useId();
  const dialog = useRef();
  const { announce } = useShared();
  useLayoutEffect(() => dialog.current.showModal(), []);
  const { busy, error, submit } = useSubmit(async () => {
    const answer = await run();
    announce(typeof done === 'function' ? done(answer) : done);
    dialog.current?.close();
  });
  return html`<dialog ref=${dialog} aria-labelledby=${id} onClose=${close}><form onSubmit=${submit}>
    <h2 id=${id}>${title}</h2>
    ${children}
    <div><small>The same on the command line</small><${Command}>${command}<//></div>
    <${Problem} error=${error} />
    <div class="row end">
      <button type="button" onClick=${() => dialog.current.close()}>${busy ? 'Close' : 'Cancel'}</button>
      ${beside}
      <button class=${danger ? 'danger' : 'primary'} disabled=${busy || !ready}>${busy ? 'Working…' : verb}</button>
    </div>
  </form></dialog>`;
}
