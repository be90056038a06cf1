// What happens while the page is open: the stream of reports, as long as somebody looks.

import { api, headers, failureOf } from './api.js';

const heartbeat = 15000;

// reports yields the reports of a watch, one array for each message, until signal ends it.
async function* reports(fields, outer, onCursor) {
  const silent = new AbortController();
  const signal = AbortSignal.any([outer, silent.signal]);
  let timer = setTimeout(() => silent.abort(), 3 * heartbeat);
  try {
    yield* read(fields, signal, onCursor, () => {
      clearTimeout(timer);
      timer = setTimeout(() => silent.abort(), 3 * heartbeat); // a server that hangs closes no connection
    });
  } finally {
    clearTimeout(timer);
  }
}

async function* read(fields, signal, onCursor, alive) {
  const response = await fetch(api.watchPath({ ...fields, heartbeat: `${heartbeat / 1000}s` }), { headers: headers({}), signal, cache: 'no-store' });
  if (!response.ok) throw await failureOf(response);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    alive();
    const lines = (rest + value).split('\n');
    rest = lines.pop();
    for (const line of lines.filter(Boolean)) {
      const message = JSON.parse(line);
      if (message.error) throw new Error(message.error.message);
      if (message.result.cursor) onCursor?.(message.result.cursor);
      yield message.result.reports;
    }
  }
}

const kinds = ['DEVIATION', 'INITIALISED', 'TIMEOUT', 'RUN_VIOLATION', 'JOINT_DEVIATION', 'LOST_STEP', 'MODEL_MODE', 'RULE_BROKEN', 'RULE_OVERDUE', 'RULE_UNCHECKED', 'WITHDRAWN', 'POSSIBLE_DEVIATION'].map(k => `REPORT_KIND_${k}`);

// Live follows the reports of a namespace. It pauses while the page is hidden, and continues where it was.
export class Live {
  constructor(onReports, onState) {
    this.onReports = onReports;
    this.onState = onState;
    this.wanted = true;
    document.addEventListener('visibilitychange', () => this.decide());
  }

  toggle() {
    this.wanted = !this.wanted;
    this.decide();
  }

  // forget ends the stream of the last namespace.
  forget() {
    this.cursor = '';
    this.admit(false);
  }

  /** Says whether the server lets the caller in. @type {(admitted: boolean) => void} */
  admit(admitted) {
    this.admitted = admitted;
    this.decide();
  }

  decide() {
    const run = this.admitted && this.wanted && !document.hidden;
    if (run && !this.stop) this.run(this.stop = new AbortController());
    if (!run && this.stop) {
      this.stop.abort();
      this.stop = null;
    }
    if (!this.wanted) this.onState('paused');
  }

  async run(stop) {
    for (let pause = 500; !stop.signal.aborted; pause = Math.min(2 * pause, 8000)) {
      try {
        const from = this.cursor ? { cursor: this.cursor } : { from: 'FROM_NOW' };
        for await (const list of reports({ ...from, kinds: this.kinds }, stop.signal, c => { this.cursor = c; })) {
          pause = 500;
          this.onState('live');
          if (list.length) this.onReports(list);
        }
      } catch (cause) {
        if (stop.signal.aborted) return;
        if (cause.status === 400 || cause.status === 404) this.cursor = ''; // another cluster, or too old
      }
      this.onState('waiting');
      await new Promise(done => setTimeout(done, pause));
    }
  }

  kinds = kinds;
}
