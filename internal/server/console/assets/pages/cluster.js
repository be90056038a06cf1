// Whether the cluster is healthy, what it survives, what moves, and what to do.

import { h, name } from '../dom.js';
import { api, own } from '../api.js';
import { bytes, count, list, number } from '../format.js';
import { command, headline, table } from '../parts.js';
import { maySeeCluster } from '../session.js';

export const title = 'Cluster';

// latest is the newest status of the cluster, for all pages. Those who may not read it have none.
export const latest = {
  status: null,
  async ask(signal) {
    if (!maySeeCluster()) return;
    try {
      const status = await api.status(signal);
      const changed = JSON.stringify(this.status && health(this.status)) !== JSON.stringify(health(status));
      this.status = status;
      remember(status);
      if (changed) dispatchEvent(new Event('spex:show'));
    } catch (problem) {
      if (problem.status === 403 || problem.status === 401) this.status = null;
    }
  },
};

// others returns the addresses at which other servers had the console when one last answered.
const store = own('spex-servers');
export const others = () => { try { return JSON.parse(localStorage.getItem(store)) || []; } catch { return []; } };
const remember = status => {
  const list = status.nodes.filter(n => n.http_address && n.id !== status.node_id).map(n => [n.name, `${location.protocol}//${n.http_address}/`]);
  try { localStorage.setItem(store, JSON.stringify(list)); } catch { /* a full store has no room for them */ }
};

export const load = async (_, signal) => {
  const [status, plan] = await Promise.all([api.status(signal), api.plan(signal).catch(() => null)]);
  latest.status = status;
  remember(status);
  return { status, plan };
};

// label is the name of a node, or its id if another has that name too, as after a lost disk.
const label = (status, node) => status.nodes.some(n => n.id !== node.id && n.name === node.name) ? node.id : node.name;

const survives = n => n <= 0 ? 'one more loss may stop a shard' : n === 1 ? 'survives the loss of any node' : `survives the loss of any ${n} nodes`;

// health is the one judgement about a cluster that all pages show.
export function health(status) {
  const groups = [status.catalog, ...status.shards].filter(Boolean);
  const lost = status.nodes.filter(n => !n.reachable);
  const leaderless = groups.filter(g => !g.leader), halted = groups.filter(g => g.replicas.some(r => r.error && status.nodes.find(n => n.id === r.node_id)?.reachable));
  const behind = groups.flatMap(g => g.replicas.filter(r => r.behind).map(r => ({ ...r, group: g.id ? `Shard ${g.id}` : 'The catalog' })));
  const least = Math.min(...groups.map(g => g.failure_tolerance ?? 0));
  const full = status.nodes.filter(n => ['SPACE_LEVEL_LOW', 'SPACE_LEVEL_STOP'].includes(n.space?.level));
  const heavy = status.nodes.filter(n => ['MEMORY_LEVEL_LOW', 'MEMORY_LEVEL_STOP', 'MEMORY_LEVEL_FULL'].includes(n.memory?.level));
  const alarms = status.nodes.flatMap(n => n.alarms.map(a => `${n.name}: ${a}`));
  const line = `${count(status.nodes.length, 'node')}, ${count(status.shards.length, 'shard')}, ${survives(least)}`;
  const names = nodes => list(nodes.map(n => label(status, n)));
  const reached = status.nodes.length - lost.length;
  const replaced = node => status.nodes.some(n => n.reachable && n.name === node.name);
  const silent = lost.filter(n => n.state !== 'NODE_STATE_REMOVED' && !replaced(n));
  if (silent.length && silent.length >= reached) {
    const title = leaderless.length ? `${count(leaderless.length, 'shard')} without a leader` : `No answer from ${names(silent)}`;
    const reason = leaderless[0]?.no_leader ? ` The reason: ${leaderless[0].no_leader}.` : '';
    const view = `This is only the view of one node, which reaches ${reached} of ${reached + silent.length} and may be cut off while the others serve.`;
    return { kind: 'violates', title, line, what: `${view}${reason} Ask the other servers, and start those that are down.` };
  }
  if (leaderless.length) return { kind: 'violates', title: `${count(leaderless.length, 'shard')} without a leader`, line, what: `Steps of these shards wait. ${leaderless[0].no_leader ? `The reason: ${leaderless[0].no_leader}.` : 'Start the servers that do not answer.'}` };
  const walled = lost.filter(n => n.calls_out);
  if (walled.length) return { kind: 'violates', title: `${names(walled)} cannot be called`, line, what: `The server runs. Open its peer port ${walled[0].peer_address} to the other nodes in your firewalls.` };
  if (lost.length) return { kind: 'violates', title: `${names(lost)} ${lost.length > 1 ? 'do' : 'does'} not answer`, line, what: 'Start the server again with the same data directory. If it is lost for good, remove it:', run: `spex cluster remove ${lost[0].id}` };
  if (full.length) return { kind: 'violates', title: `The disk of ${names(full)} is nearly full`, line, what: 'Free some space, or move its replicas away:', run: `spex cluster decommission ${label(status, full[0])}` };
  if (heavy.length) return { kind: 'violates', title: `${names(heavy)} ${heavy.length > 1 ? 'are' : 'is'} nearly out of memory`, line, what: 'Give the nodes more memory, or a smaller --instance-cache.' };
  if (halted.length) return { kind: 'violates', title: `${count(halted.length, 'replica')} has stopped`, line, what: 'The log of its node says why.' };
  if (behind.length) return { kind: 'violates', title: `${count(behind.length, 'replica')} ${behind.length > 1 ? 'are' : 'is'} behind`, line, what: `${behind[0].group} on ${behind[0].node_name || behind[0].node_id}: ${behind[0].behind}.` };
  if (alarms.length) return { kind: 'violates', title: alarms[0], line };
  return { kind: '', title: 'Healthy', line };
}

const signs = { leads: '●', follows: '○', copies: '◌', lost: '✕' };

function replica(group, node) {
  const r = group.replicas.find(x => x.node_id === node.id);
  if (!r) return '';
  const kind = r.error || !node.reachable ? 'lost' : group.leader === node.id ? 'leads' : r.voter && !r.behind ? 'follows' : 'copies';
  return h(`span.${kind}`, { title: `${node.name} ${kind}${r.error || r.behind ? `: ${r.error || r.behind}` : ''}${Number(r.lag) ? `, ${r.lag} entries behind` : ''}` }, h('span', { 'aria-hidden': 'true' }, signs[kind]), h('span.hidden', null, kind));
}

const moveText = m => ({
  PLACE: `${m.node_name} gets a replica`, ADD: `${m.node_name} begins to copy`, PROMOTE: `${m.node_name} gets a vote`,
  TRANSFER: `${m.from_name} hands the lead to ${m.node_name}`, REMOVE: `${m.node_name} loses its vote`, UNPLACE: `${m.node_name} deletes its copy`,
})[m.kind.split('_').at(-1)] || m.kind.toLowerCase();

const sentence = text => name(`${text[0].toUpperCase()}${text.slice(1)}.`);

const shardAdvice = advice => advice ? h('section', null, h('h2', null, 'Too few shards'),
  h('p', null, sentence(advice.why), advice.automatic ? ' The cluster will split them by itself. To do it now: ' : ' Split them while the cluster runs: ', h('code', null, advice.command))) : null;

const zones = status => h('section', null, h('h2', null, 'Zones'),
  status.zone_risks.length ? h('ul', null, status.zone_risks.map(r => h('li', null, sentence(r.why))))
    : h('p.quiet', null, 'No zone has so many replicas of a shard, or of the catalog, that the others have no majority.'));

export function view({ status, plan }) {
  const zoned = status.nodes.some(n => n.zone);
  const well = health(status);
  const groups = [status.catalog, ...status.shards].filter(Boolean);
  const moving = plan ? [...plan.running.map(m => ['now', m]), ...plan.next.map(m => ['next', m])] : [];
  const measured = status.nodes.some(n => Number(n.space?.total_bytes));
  return h('div', null, headline(well.kind, well.title, [well.line, '.'], well.what ? h('div.aside', null, h('b', null, 'What to do'), h('span', null, well.what), well.run ? h('code', null, well.run) : null) : null),
    shardAdvice(status.shard_advice),
    h('section', null, h('h2', null, 'Nodes'), table([['Node'], ...zoned ? [['Zone']] : [], ['State'], ['For programs', 'wide'], ['Replicas', 'number'], ['Leads', 'number'], ['Clock', 'number.wide'], ...measured ? [['Disk', 'wide']] : [], ['Version', 'wide']], status.nodes.map(n => ({
      key: n.id, class: n.reachable ? '' : 'odd',
      cells: [h('b', null, name(label(status, n))), ...zoned ? [name(n.zone)] : [], n.reachable ? (n.state || '').replace('NODE_STATE_', '').toLowerCase() || 'active' : h('span.violates', null, '✕ does not answer'), h('code', null, n.client_address), n.replicas, n.leaders,
        n.reachable && n.clock_offset ? `${Math.round(parseFloat(n.clock_offset) * 1000)} ms` : '', ...measured ? [Number(n.space?.total_bytes) ? `${bytes(n.space.free_bytes)} of ${bytes(n.space.total_bytes)} free` : ''] : [], name(n.version)],
    })))),
    zoned && (status.zone_risks.length || groups.every(g => g.leader)) ? zones(status) : null,
    h('section', null, h('h2', null, 'What moves', plan?.paused ? h('small', null, 'paused') : null),
      moving.length ? table([['When'], ['Shard'], ['What'], ['Why', 'wide']], moving.slice(0, 30).map(([when, m], i) => ({ key: i, cells: [when, m.shard || 'catalog', moveText(m), name(m.why || '')] }))) : null,
      plan?.waiting.length ? h('ul', null, plan.waiting.slice(0, 10).map(w => h('li', null, name(w.why)))) : null,
      !moving.length && !plan?.waiting.length ? h('p.quiet', null, 'Nothing. Each replica is where it belongs.') : null),
    h('section', null, h('h2', null, 'Shards', h('small', null, '● leads, ○ follows, ◌ copies, ✕ lost')),
      h('div.scroll', null, table([['Shard'], ...status.nodes.map(n => [label(status, n), 'replica']), ['Survives', 'number'], ['Instances', 'number'], ['Awaiting', 'number.wide'], ['Term', 'number.wide']], groups.map(g => ({
        key: g.id, class: g.leader ? '' : 'odd',
        cells: [g.id || 'catalog', ...status.nodes.map(n => replica(g, n)), g.failure_tolerance ?? '', g.id ? number(g.instances) : '', g.id ? g.awaiting : '', g.term],
      }))))),
    command('spex cluster status'));
}
