// Cluster health and the Overview tab.
import { transfer } from './actions.js';
import { read } from './api.js';
import { chart } from './charts.js';
import { $, count, duration, facts, fill, plural, setText, utc } from './render.js';
import { holderLink, resourceLink } from './view.js';

let lastLeader;
const leads = (node) => node === lastLeader && !$('cluster').classList.contains('stale');

// health returns a severity and a summary.
function health({ node, nodes, warning, leader, failure_tolerance: tolerance, frozen_sequence_count: frozen }) {
  if (!leader) return ['bad', `${node} has no leader: it is isolated, or quorum is lost. Check the other nodes.`];
  const healthy = nodes.filter((n) => n.healthy).length;
  const warnings = nodes.filter((n) => n.healthy && n.own_reason).length + (warning ? 1 : 0);
  const summary = `${healthy} of ${plural(nodes.length, 'node')} healthy`
    + (warnings ? ` · ${plural(warnings, 'warning')}` : '')
    + (frozen ? ` · ${plural(frozen, 'frozen sequence')}` : '');
  if (tolerance === 0) return ['warn', `No more nodes may fail · ${summary}`];
  const severity = healthy < nodes.length || warnings || frozen ? 'warn' : 'good';
  return [severity, `${plural(tolerance, 'more node')} may fail · ${summary}`];
}

// readCluster reads the cluster's state. It hides the counters of a node that has just restarted, because they come
// from its last snapshot, or are zero.
export async function readCluster(path, signal) {
  const { body, stale, ageUnknown } = await read(path, signal);
  if (ageUnknown) {
    body.commit_index = body.last_token = body.floor = 'unknown';
    for (const node of body.nodes) node.lag = '–';
  }
  return { body, stale };
}

export function showCluster(response, section) {
  const cluster = { ...response, warning: response.nodes.map((n) => n.cluster_warning).find(Boolean) };
  const { nodes, warning, node, leader, term, last_token, floor, commit_index, cluster_id } = cluster;
  lastLeader = leader;
  document.title = `${node} · Highwater`;
  setText($('node'), node);
  setText($('clock'), utc());
  const [severity, summary] = health(cluster), paused = cluster.grants_paused;
  $('health').className = paused || cluster.full ? 'bad' : severity;
  const refusal = paused ? 'Grants are paused' : cluster.full && `New leases are refused: ${cluster.full}`;
  setText($('health'), refusal ? `${refusal} · ${summary}` : summary);
  $('paused').hidden = !paused;
  setText($('warning'), warning && `Warning: ${warning}`);
  $('frozen').hidden = !cluster.frozen_sequence_count;
  facts({ term, commit_index, last_token, floor, cluster_id }, section);
  fill($('nodes'), nodes, (n) => n.id, (n) => {
    const seen = !n.healthy && n.last_contact_ms && `last seen ${duration(n.last_contact_ms)} ago`;
    return [
      // Link to a node only if this page has no path prefix. Behind a gateway, the nodes' own addresses are usually
      // unreachable.
      n.http_addr && location.pathname === '/' ? [n.id, `${location.protocol}//${n.http_addr}/`] : n.id,
      n.role, [n.healthy ? 'yes' : 'no', n.paused && 'paused', n.own_reason, seen].filter(Boolean).join(', '), n.lag,
      n.commit ? `${n.version}+${n.commit.slice(0, 7)}` : n.version, n.http_addr, n.cluster_addr,
    ];
  });
  // Sort paused nodes last, because the dialog for a transfer of leadership preselects the first node of this list.
  const followers = nodes.filter((n) => n.role === 'follower' && n.healthy)
    .sort((a, b) => Boolean(a.paused) - Boolean(b.paused));
  $('transfer').hidden = !leader || !followers.length;
  $('transfer').onclick = () => transfer(leader, followers, leads);
}

export function showOverview({ totals, traffic, contended, may_transfer }, section) {
  for (const name of ['leases', 'waiters', 'sessions', 'sequences']) setText($(`total-${name}`), count(totals[name]));
  $('restored').hidden = !totals.restored_leases;
  setText($('total-restored'), plural(totals.restored_leases ?? 0, 'lease'));
  const series = (field) => traffic.map((sample) => sample[field]);
  chart($('rate'), '/s', { all: series('rate'), errors: series('error_rate') });
  chart($('latency'), ' ms', { p50: series('p50_ms'), p99: series('p99_ms') });
  fill(section.querySelector('table'), contended, (c) => c.resource, (c) => [
    resourceLink(c.resource), c.holder ? holderLink(c.holder) : (c.pool && 'pool') || '–',
    count(c.waiters), duration(c.longest_wait_ms),
  ]);
  $('transfer').disabled = !may_transfer;
  $('transfer').title = may_transfer ? '' : 'Requires the operate:* permission';
}
