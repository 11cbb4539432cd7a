// What is different in a bridge between Galera clusters: its sites, and the nodes of each.

import {element} from './dom.js';
import {capitalized, duration} from './format.js';

export const siteOf = (member, status) => status.bridge?.sites.find(site => site.member === member.id);
const nameOf = member => (member.site ? `site ${member.site}` : member.id);
const nodeName = node => node.name || node.endpoint;
// The others come back by themselves.
const needsPerson = node => ['unreachable', 'non-primary', 'rejecting', 'mismatched'].includes(node.verdict);
// A short sentence that does not change every second, so that a screen reader does not repeat it.
const behindForLong = site => site.channel?.seconds_behind >= 60;
const hasWitness = cluster => cluster.members.some(member => member.role === 'witness');

// The first two lines of the page. "Healthy" is for the agent to say; here it is said in more detail.
export function bridgeSummary({summary, cluster, status}) {
  const leader = cluster.members.find(member => member.id === cluster.leader_id);
  if (!leader || !summary.startsWith('Healthy')) {
    const [first, ...rest] = summary.split(/(?<=\.) /);
    const level = leader && summary.startsWith('Degraded') ? 'warn' : 'bad';
    return {level, first: first.replace(/\.$/, ''), second: rest.join(' ')};
  }
  const source = nameOf(leader);
  const others = cluster.members.filter(member => member !== leader && member.role !== 'witness');
  const names = others.map(nameOf).join(', ');
  const nodes = status.bridge.sites.flatMap(site => site.nodes);
  const lost = nodes.filter(needsPerson);
  const late = others.filter(member => behindForLong(siteOf(member, status)));
  const first = lost.length > 0
    ? `Degraded: ${lost.length} of ${nodes.length} Galera nodes ${lost.length === 1 ? 'does' : 'do'} not work`
    : late.length > 0
      ? `Slow: ${late.map(nameOf).join(', ')} is more than a minute behind`
      : others.length > 0 ? `Healthy: ${names} follows ${source}` : `Healthy: ${source} has no other site yet`;
  const failover = hasWitness(cluster)
    ? 'If it is lost, another site takes over.' : 'If it is lost, you decide whether another site takes over.';
  return {
    level: lost.length + late.length > 0 ? 'warn' : 'good', first,
    second: `${capitalized(source)} takes the writes. ${failover}`,
  };
}

export function siteState(site) {
  const meaning = {primary: ', takes the writes', replica: ', read-only'}[site.state];
  return [element('span', {class: `state ${site.trouble ? 'diverged' : site.state}`}, site.state), meaning];
}

export function siteTrouble(site) {
  const text = withNodeNames(site.trouble, [site]);
  return site.state === 'faulted' ? `replication stopped at ${text}` : text;
}

export function siteLag({channel}) {
  if (!channel?.running) return 'receives nothing at the moment';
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
