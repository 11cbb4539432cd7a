// What is different in a bridge between Galera clusters: its sites, and the nodes of each.

import {element} from './dom.js';
import {duration} from './format.js';

export const siteOf = (member, status) => status.bridge?.sites.find(site => site.member === member.id);
export const nameOf = ({id, site}) => (!site ? id : site.startsWith('site') ? site : `site ${site}`);
const nodeName = node => node.name || node.endpoint;
// The others come back by themselves.
const needsPerson = node => ['unreachable', 'non-primary', 'rejecting', 'mismatched'].includes(node.verdict);
// A short sentence that does not change every second, so that a screen reader does not repeat it.
const behindForLong = site => site?.channel?.seconds_behind >= 60;
const hasWitness = cluster => cluster.members.some(member => member.role === 'witness');
const drillOf = (member, jobs) =>
  jobs.find(job => job.kind === 'drill' && job.state === 'running' && job.member === member.id);
const drillingMembers = ({cluster, status, jobs}) => cluster.members.filter(member =>
  member.state !== 'offline' && (siteOf(member, status)?.state === 'drilling' || drillOf(member, jobs)));

// The agent of the primary site. Without a witness, it is the only voter.
export function primaryOf({members, primary_id: id}) {
  const voters = members.filter(member => member.role !== 'learner');
  return members.find(member => member.id === id) ?? (voters.length === 1 ? voters[0] : undefined);
}

// A planned switchover needs a primary site that can hand over its last writes.
export const canHandOver = (primary, status) =>
  primary.state !== 'offline' && primary.writable !== false && !siteOf(primary, status)?.trouble;

export function banners(snapshot) {
  return [failoverBanner(snapshot), drillingMembers(snapshot).map(member => drillBanner(member, snapshot))];
}

function drillBanner(member, {status, jobs}) {
  const step = drillOf(member, jobs)?.detail;
  return element('div', {class: 'banner', id: `drill-${member.id}`},
    element('p', {}, element('strong', {}, `A drill is running at ${nameOf(member)}`), step ? `: ${step}.` : '.'),
    siteOf(member, status)?.state === 'drilling' && element('p', {},
      'That site stores the writes of the primary site, but does not apply them. Its test writes will be discarded. ',
      'To end the drill, run ', element('code', {}, 'sudo wolfscale drill end'), ` on ${member.id}.`));
}

function failoverBanner({cluster, status}) {
  const primary = primaryOf(cluster);
  if (!primary) return null;
  const isSilent = primary.state === 'offline';
  const site = siteOf(primary, status);
  const isMoving = ['draining', 'promoting'].includes(site?.state) && !site.nodes.every(needsPerson);
  const hasFailed = (primary.writable === false || primary.may_be_writable) && site?.trouble && !isMoving;
  const standbys = cluster.members.filter(member => member !== primary && siteOf(member, status)
    && member.state !== 'offline');
  if (!(isSilent || hasFailed) || standbys.length === 0) return null;
  // Forcing a failover that happens anyway would skip the wait for the old site's lease.
  const hasArbiter = cluster.members.some(({role, state}) => role === 'witness' && state !== 'offline');
  const takesOver = member => member.condition?.code !== 'failover_loss_limit'
    && (siteOf(member, status).state === 'promoting' || (hasArbiter && member.role === 'voter' && !member.condition));
  if (standbys.some(takesOver)) return null;
  // While the primary site's agent is silent, only a site's own agent can make it take over.
  const offer = member => (isSilent && member.id !== status.node.id
    ? member.api && element('a', {href: `${location.protocol}//${member.api}/`},
      `Fail over in the console of ${nameOf(member)}`)
    : element('button', {
      type: 'button', id: `failover-${member.id}`, 'data-action': 'failover', 'data-member': member.id,
      'data-site': member.site || member.id, 'aria-haspopup': 'dialog',
    }, `Fail over to ${nameOf(member)}…`));
  return element('div', {class: 'banner bad', id: 'failover'},
    element('p', {}, element('strong', {}, `Is ${nameOf(primary)} lost?`), ' ',
      isSilent ? 'From here, a lost site looks the same as a stopped agent or a broken link.'
        : 'Its agent answers, but finds no node that takes writes.'),
    element('p', {class: 'offers'}, standbys.map(offer)));
}

// The first two lines of the page. "Healthy" is for the agent to say; here it is said in more detail.
export function bridgeSummary(snapshot) {
  const {summary, cluster, status} = snapshot;
  const leader = cluster.members.find(member => member.id === cluster.leader_id);
  if (!leader || !summary.startsWith('Healthy')) {
    const [first, ...rest] = summary.split(/(?<=\.) /);
    const level = leader && summary.startsWith('Degraded') ? 'warn' : 'bad';
    return {level, first: first.replace(/\.$/, ''), second: rest.join(' ')};
  }
  const source = nameOf(leader);
  const others = cluster.members.filter(member => member !== leader && member.role !== 'witness');
  const names = others.map(nameOf).join(', ');
  // A witness has no reports of the sites' nodes.
  const nodes = status.bridge?.sites.flatMap(site => site.nodes) ?? [];
  const lost = nodes.filter(needsPerson);
  const late = others.filter(member => behindForLong(siteOf(member, status)));
  const drills = drillingMembers(snapshot);
  const first = lost.length > 0
    ? `Degraded: ${lost.length} of ${nodes.length} Galera nodes ${lost.length === 1 ? 'does' : 'do'} not work`
    : drills.length > 0 ? `Drill: ${drills.map(nameOf).join(', ')} is being tested`
    : late.length > 0
      ? `Slow: ${late.map(nameOf).join(', ')} is more than a minute behind`
      : others.length > 0 ? `Healthy: ${names} follows ${source}` : `Healthy: ${source} has no other site yet`;
  const failover = hasWitness(cluster)
    ? 'If it is lost, another site takes over.' : 'If it is lost, you decide whether another site takes over.';
  return {
    level: lost.length + late.length + drills.length > 0 ? 'warn' : 'good', first,
    second: `The writes go to ${source}. ${failover}`,
  };
}

export function siteState(site) {
  const name = {replica: 'standby', drilling: 'standby in a drill'}[site.state] ?? site.state;
  const takesWrites = site.writable !== false && !site.may_be_writable;
  const meaning = {primary: takesWrites && ', takes the writes', replica: ', read-only'}[site.state];
  return [element('span', {class: `state ${site.trouble && site.state !== 'drilling' ? 'diverged' : site.state}`}, name), meaning];
}

export function siteTrouble(site) {
  const text = withNodeNames(site.trouble, [site]);
  return site.state === 'faulted' ? `replication stopped at ${text}` : text;
}

export function siteLag({channel}, primary) {
  if (!channel?.running) return 'applies nothing at the moment';
  if (!primary || primary.state === 'offline' || primary.may_be_writable) return 'receives nothing at the moment';
  if (channel.seconds_behind == null) return '';
  return channel.seconds_behind > 1 ? `${duration(channel.seconds_behind)} behind` : 'up to date';
}

export function lostNodes({member, site, nodes}) {
  const used = nodes.find(node => node.in_use);
  return nodes.filter(needsPerson).map(node => element('li', {},
    element('p', {}, element('strong', {}, nodeName(node)), ` at ${nameOf({id: member, site})} is ${node.verdict}`,
      node.reason && `: ${node.reason}`),
    element('p', {class: 'hint'}, used && `The bridge uses ${nodeName(used)} and goes on. `,
      node.verdict === 'unreachable' && [`If the host of ${nodeName(node)} is up, run `,
        element('code', {}, 'sudo systemctl start mariadb'), ' there.'])));
}

export function galera(site) {
  const use = site.state === 'primary' ? 'the bridge reads here' : 'the bridge writes here';
  return element('table', {class: 'galera'},
    element('caption', {}, 'Galera nodes'),
    element('tbody', {}, site.nodes.map(node => element('tr', {class: node.verdict === 'healthy' ? '' : 'warn'},
      element('th', {scope: 'row'}, nodeName(node)),
      element('td', {}, stateOf(node), node.in_use && element('span', {class: 'hint'}, ` – ${use}`))))));
}

// "Synced"; "Donor/Desynced: it gives its state to another node". The problems say why a lost node is lost.
function stateOf(node) {
  if (needsPerson(node)) return node.verdict;
  const state = node.wsrep_state || node.verdict;
  return node.reason ? `${state}: ${node.reason}` : state;
}

// The agent's history names the nodes by their addresses.
export function withNodeNames(text, sites) {
  const nodes = sites.flatMap(site => site.nodes).filter(node => node.name);
  nodes.sort((a, b) => b.endpoint.length - a.endpoint.length);
  return nodes.reduce((result, {name, endpoint}) => result.replaceAll(`${name} (${endpoint})`, name)
    .replaceAll(endpoint, name), text);
}
