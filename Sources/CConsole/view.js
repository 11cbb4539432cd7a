// Draws what the node says of the cluster.

import {
  banners, bridgeSummary, canHandOver, galera, lostNodes, nameOf as siteName, primaryOf, siteLag, siteOf, siteState,
  siteTrouble, withNodeNames,
} from './bridge.js';
import {element, show} from './dom.js';
import {byteRate, bytes, capitalized, clock, count, duration, moment, number, precise} from './format.js';

const find = id => document.getElementById(id);
const isWell = member => member.state === 'active' || member.state === 'lagging';
// A member also works with a full disk, or without room for new clients.
const isFine = member => isWell(member) && !member.condition;

// MARK: The head of the page

function showTop({node, cluster, version}) {
  show(find('top'),
    element('strong', {}, cluster.name),
    element('span', {}, `as ${node.id} sees it`),
    element('span', {class: 'version'}, `WolfScale ${version}`));
}

// The page keeps what it has, and says how old that is and where else to look.
export function showLost(last, reason) {
  const {node, cluster} = last?.snapshot.status ?? {};
  const others = last?.snapshot.cluster.members.filter(member => member.id !== node.id && member.api) ?? [];
  document.title = `No connection – ${cluster?.name ?? 'WolfScale'}`;
  show(find('lost'),
    element('p', {}, element('strong', {}, `${node?.id ?? 'This node'} does not answer.`), ' ', reason,
      last && `What you see is from ${clock(last.at)}. `, 'The page tries again every two seconds.'),
    others.length > 0 && element('p', {}, 'Ask another member: ', others.map((member, index) => [
      index > 0 && ', ', element('a', {href: `${location.protocol}//${member.api}/`}, member.id),
    ])));
}

function showSummary(snapshot) {
  const {status} = snapshot;
  const {level, first, second} = snapshot.cluster.bridge ? bridgeSummary(snapshot) : clusterSummary(snapshot);
  show(find('summary'), element('h1', {class: level}, first), element('p', {}, second));
  show(find('banners'), snapshot.cluster.bridge && banners(snapshot));
  document.title = `${first.split(/[:,]/)[0]} – ${status.cluster.name}`;
}

// "Healthy: the cluster can lose 1 host. 3 of 3 members work."
function clusterSummary({summary, cluster, rates}) {
  const [first, ...rest] = summary.split(/(?<=\.) /);
  const isSafe = cluster.leader_id && cluster.members.every(isFine);
  const level = isSafe ? 'good' : cluster.leader_id ? 'warn' : 'bad';
  // Only what was seen: without clients, nobody knows.
  if (level === 'warn' && rates.commits_per_s > 0) rest.push('Writes go on.');
  return {level, first: first.replace(/\.$/, ''), second: rest.join(' ')};
}

// The four answers, and then the root cause with the one step to take.
function showOverview({cluster, status}) {
  const {writes, at_risk: atRisk, takeover, restorable, checked, cause} = cluster.overview;
  const answers = [['Writes', writes], ['At risk', atRisk], ['Takeover', takeover], ['Restorable', restorable]];
  if (checked) answers.push(['Checked', checked]);
  const named = text => withCode(withNodeNames(text, status.bridge?.sites ?? []));
  show(find('overview'),
    element('dl', {}, answers.map(([label, text]) => [element('dt', {}, label), element('dd', {}, withCode(text))])),
    cause && element('dl', {class: 'cause'},
      element('dt', {}, 'Cause'), element('dd', {}, element('strong', {}, cause.member), ': ', named(cause.reason)),
      element('dt', {}, 'Next step'), element('dd', {}, withCode(cause.next_step))));
}

// MARK: Problems

// A drill has its banner.
function troubleOf(member, status) {
  const site = siteOf(member, status);
  return site?.state !== 'drilling' && site?.trouble;
}

function showProblems({status, cluster}) {
  const silent = cluster.members.filter(member => member.state === 'offline');
  const ill = cluster.members.filter(
    member => !silent.includes(member) && (!isFine(member) || troubleOf(member, status)));
  // The node's own problems repeat what is wrong with its database, and that there is no leader.
  const own = ill.find(member => member.id === status.node.id)?.condition;
  const isShown = ({code, reason}) => code === 'no_leader' || (code === own?.code && reason === own.reason);
  const others = status.problems.map((found, index) => ({...found, text: status.warnings[index]}))
    .filter(found => !isShown(found));
  const items = [
    cluster.leader_id == null && !cluster.bridge && leaderless(status.problems.find(({code}) => code === 'no_leader')),
    silent.map(offline),
    ill.map(member => problem(member, siteOf(member, status))),
    (status.bridge?.sites ?? []).filter(site => !site.trouble).map(lostNodes),
    others.map(({text, code}) => element('li', {},
      element('p', {}, withCode(asSentence(text, cluster))), problemCode(code))),
  ].flat(2).filter(Boolean);
  show(find('problems'), items.length > 0 && [element('h2', {}, 'All problems'), element('ul', {}, items)]);
}

// A member's name stays as it is written.
const asSentence = (text, {members}) => (members.some(({id}) => text.startsWith(id)) ? text : capitalized(text));

const problemCode = code => code && element('p', {class: 'hint'}, 'Code: ', element('code', {}, code));

function leaderless(found) {
  return element('li', {class: 'bad'},
    element('p', {}, 'The members elect a leader as soon as more than half of the voters are connected.'),
    found && element('p', {class: 'hint'}, capitalized(found.reason), '.'),
    element('p', {class: 'hint'}, 'Are most hosts lost for good? Begin with ',
      element('code', {}, 'sudo wolfscale recover'), ' on each that is left.'),
    problemCode(found?.code));
}

function offline({id, site, last_contact_ms: contact, condition}) {
  const silence = contact == null ? 'does not answer'
    : `has not answered since ${moment(new Date(Date.now() - contact)).replace('today ', '')}`;
  return element('li', {class: 'bad'},
    element('p', {}, element('strong', {}, id), site && ` at ${siteName({id, site})}`, ` ${silence}.`),
    condition && element('p', {class: 'hint'}, withCode(capitalized(condition.reason)), '.'),
    problemCode(condition?.code));
}

function problem({id, state, condition, rebuild}, site) {
  const reason = condition?.reason ? withNodeNames(condition.reason, site ? [site] : [])
    : site?.trouble && siteTrouble(site);
  const isWorking = ['joining', 'syncing', 'rebuilding', 'repairing'].includes(state);
  const isCopying = rebuild && rebuild.phase !== 'failed';
  return element('li', {class: isWorking ? '' : 'bad'},
    element('p', {}, element('strong', {}, id), reason ? [': ', withCode(reason)] : ` ${explanation(state)}`),
    condition?.since && element('p', {class: 'hint'}, `Since ${moment(new Date(condition.since))}.`),
    // The member's card shows how far a copy is.
    isCopying && element('p', {class: 'hint'},
      `Until the copy is in place, ${id} answers no reads. The other members go on.`),
    condition?.action && !isCopying && element('p', {class: 'hint'}, `The agent is ${condition.action}.`),
    problemCode(condition?.code));
}

function explanation(state) {
  switch (state) {
  case 'joining': return 'is copying the log. It votes when it has caught up.';
  case 'needs_provision': return 'needs a copy of the data, and gets one by itself.';
  default: return `is ${state}.`;
  }
}

// The agent puts commands between backquotes.
const withCode = text => text.split('`').map((part, index) =>
  (index % 2 ? element('code', {}, part.replace(/^(wolfscale|systemctl) /, 'sudo $&')) : part));

// MARK: Members

function showMembers({cluster, status, rates}) {
  const leader = cluster.bridge ? primaryOf(cluster) : cluster.members.find(member => member.id === cluster.leader_id);
  const others = cluster.members.filter(member => member !== leader);
  others.sort((a, b) => a.site.localeCompare(b.site));
  const context = {
    status, rates, leader, committed: status.log.committed_lsn, areAllWell: cluster.members.every(isFine),
    isBridge: cluster.bridge,
  };
  show(find('members'),
    element('h2', {}, cluster.bridge ? 'Sites' : 'Members'),
    element('div', {class: `topology ${leader ? '' : 'leaderless'} ${status.bridge ? 'sites' : ''}`},
      leader && element('div', {class: 'leader'}, card(leader, context)),
      element('ul', {}, others.map(member => element('li', {id: `member-${member.id}`},
        leader && line(leader, member, rates), card(member, context))))));
}

// What flows from the leader to a member.
function line(leader, member, rates) {
  const flow = rates.flows.find(one => one.from === leader.id && one.to === member.id);
  const isUp = flow?.up && member.state !== 'offline';
  const label = !isUp ? 'no connection' : flow.bytes_per_s ? byteRate(flow.bytes_per_s) : 'idle';
  return element('div', {class: isUp ? 'line' : 'line down'},
    element('span', {}, label),
    element('span', {class: 'hint'}, isUp && flow.rtt_ms != null ? `${number(flow.rtt_ms)} ms round trip` : ''));
}

function card(member, {status, rates, leader, committed, areAllWell, isBridge}) {
  // What an offline agent last reported of its site may no longer be true.
  const site = member.state === 'offline' ? undefined : siteOf(member, status);
  const role = !isBridge || member.role === 'witness' ? (member === leader ? 'leader' : member.role)
    : member === leader ? 'primary' : 'standby';
  const canLead = member.state === 'active' && !member.condition && leader && member !== leader
    && (status.bridge ? site?.state === 'replica' : member.role === 'voter') && (!isBridge || canHandOver(leader, status));
  // While one database is not well, the others are needed.
  const canRebuild = !isBridge && member.role !== 'witness' && leader && member !== leader
    && !['offline', 'rebuilding'].includes(member.state) && (areAllWell || !isWell(member));
  const isBad = ['offline', 'diverged', 'stalled'].includes(member.state);
  const level = isFine(member) ? '' : isBad ? 'bad' : 'warn';
  return element('article', {class: `card ${level}`},
    element('h3', {}, isBridge && member.site
      ? [member.site, element('span', {class: 'site'}, ' agent ', nameOf(member, status))]
      : [nameOf(member, status), member.site && element('span', {class: 'site'}, ` site ${member.site}`)]),
    element('p', {}, site ? siteState(site) : [
      element('span', {class: `state ${member.state}`}, member.state.replace('_', ' ')), ` ${role}`,
    ]),
    element('p', {class: 'hint'},
      site && member !== leader ? siteLag(site, leader) : progress(member, rates, leader, committed)),
    member.rebuild && copy(member.rebuild),
    site && galera(site),
    (canLead || canRebuild) && element('p', {class: 'do'},
      canLead && (isBridge
        ? action('moveSite', 'Switch over to this site', member.id, member.site || member.id)
        : action('switchover', 'Make leader', member.id)),
      canRebuild && action('rebuild', 'Replace database', member.id)));
}

// Each member has a page of its own, with its history.
const nameOf = ({id, api, state}, {node}) => (id === node.id || !api || state === 'offline'
  ? id : element('a', {href: `${location.protocol}//${api}/`, title: `The console of ${id}`}, id));

const action = (name, text, member, site) => element('button', {
  type: 'button', class: 'quiet', 'data-action': name, 'data-member': member, 'data-site': site,
  'aria-label': member && `${text}: ${member}`, 'aria-haspopup': 'dialog',
}, text);

function progress(member, rates, leader, committed) {
  if (member.state === 'offline') return '';
  if (member === leader) {
    const latency = rates.commit_ms == null ? '' : `, ${duration(rates.commit_ms / 1000)} each`;
    return `${number(rates.commits_per_s)} commits/s${latency}`;
  }
  if (member.role === 'witness' || member.rebuild || member.applied_lsn == null) return '';
  if (!isWell(member)) return '';
  const behind = Math.max(0, committed - member.applied_lsn);
  const lag = rates.lag_s[member.id];
  if (lag >= 1) return `${duration(lag)} behind`;
  return behind > 1000 ? `${count(behind, 'transaction')} behind` : 'up to date';
}

function copy(rebuild) {
  const done = rebuild.bytes_total ? Math.min(1, rebuild.bytes_copied / rebuild.bytes_total) : null;
  const left = rebuild.seconds_left == null ? '' : `, ${duration(rebuild.seconds_left)} left`;
  const text = {
    asking: `Asking ${rebuild.donor} for a copy`,
    copying: `${Math.floor(done * 100)} %${left}: ${bytes(rebuild.bytes_copied)} of ${bytes(rebuild.bytes_total)} `
      + `from ${rebuild.donor} at ${byteRate(rebuild.bytes_per_s)}`,
    preparing: `All ${bytes(rebuild.bytes_copied)} are here. MariaDB makes them consistent before it starts`,
    failed: `The copy failed: ${rebuild.failure}`,
  }[rebuild.phase];
  return [
    rebuild.phase !== 'failed' && element('progress', {
      max: 1, value: rebuild.phase === 'copying' ? done : null, 'aria-label': 'Copy',
    }),
    element('p', {class: 'hint'}, text),
  ];
}

// MARK: Backups and checks

function showSafety({status, cluster}) {
  const orphans = status.orphans.map(orphan => [
    element('dt', {}, 'Writes set aside'),
    element('dd', {}, `${count(orphan.transactions, 'transaction')} that only ${status.node.id} had, in `,
      element('code', {}, orphan.sql_file)),
    element('dd'),
  ]);
  const isOnlySite = cluster.bridge && cluster.members.filter(member => member.role !== 'witness').length < 2;
  const canCompare = !cluster.bridge || cluster.members.every(member => member.role === 'witness'
    || (member.state !== 'offline' && ['primary', 'replica', undefined].includes(siteOf(member, status)?.state)));
  show(find('safety'), element('h2', {}, 'Backups and checks'),
    element('dl', {},
      orphans,
      element('dt', {}, 'Last backup'), element('dd', {}, backupText(status.backup)),
      element('dd', {class: 'do'}, status.backup && action('backup', 'Back up now')),
      element('dt', {}, 'Rows compared'),
      element('dd', {}, isOnlySite ? 'There is no second site to compare with.' : verificationText(status.verification)),
      element('dd', {class: 'do'}, cluster.leader_id != null && !isOnlySite && canCompare
        && action('verify', 'Compare now')),
      cluster.bridge && !isOnlySite && [
        element('dt', {}, 'Repair'),
        element('dd', {}, withCode('Galera rebuilds single nodes. To make a standby site right, run '
          + '`wolfscale repair`.')),
        element('dd'),
      ]));
}

function backupText(backup) {
  if (!backup) return 'No member makes backups. To turn them on, set backup.destination on all members.';
  if (backup.failure) return `Failed: ${backup.failure}`;
  if (backup.waiting) return `${backup.member} is making one, and waits for the destination: ${backup.waiting}`;
  if (backup.copying_mb != null) return `${backup.member} is making one, ${bytes(backup.copying_mb * 1048576)} so far`;
  if (!backup.restorable_since) return `None yet; ${backup.member} makes them`;
  const [since, until] = [backup.restorable_since, backup.restorable_until].map(time => moment(new Date(time)));
  if (backup.restore_obstacle) return `Stored from ${since} until ${until}, but ${backup.member} cannot restore it: ${backup.restore_obstacle}`;
  const tried = backup.proof_failure ? ` The last trial failed: ${backup.proof_failure}`
    : backup.proven_at ? ` Last restored for a trial: ${moment(new Date(backup.proven_at))}.` : '';
  return `Any moment from ${since} until ${until} can be restored.${tried}`;
}

function verificationText(check) {
  if (!check) return 'Not yet';
  if (check.table) return `Comparing ${check.table}`;
  if (check.failure) return `Failed: ${check.failure}`;
  if (!check.finished_at) return 'Not yet';
  const differences = [...check.differences, ...check.definitions ?? []];
  const result = differences.length
    ? differences.map(one => `${one.node} differs in ${one.table ?? one.name}`).join(', ')
    : `all members are equal in ${count(check.tables, 'table')}`;
  return `${moment(new Date(check.finished_at))}: ${result}`;
}

export function showCluster(snapshot) {
  snapshot.cluster.members.sort((a, b) => a.id.localeCompare(b.id, 'en', {numeric: true}));
  show(find('lost'));
  showTop(snapshot.status);
  showSummary(snapshot);
  showOverview(snapshot);
  showProblems(snapshot);
  showMembers(snapshot);
  showSafety(snapshot);
}

// MARK: History

// Each node has a history of its own. The steps of an election say less than its result, so they are left out.
export function showHistory(events, {cluster, status}) {
  const node = status.node.id;
  // On a bridge, the leader is internal. Other events name the primary site.
  const shown = events.filter(({kind}) => kind !== 'role' && !(cluster.bridge && kind === 'leader'));
  show(find('history'), element('h2', {}, `History of ${node}`),
    shown.length === 0 && element('p', {}, 'Nothing has happened yet.'),
    element('ol', {}, shown.map(event => element('li', {},
      element('time', {datetime: event.time}, precise(new Date(event.time))), ' ',
      element('span', {}, withNames(sentence(event), cluster, status))))));
}

// {kind: 'database.promoted', message: 'writable in term 4'} becomes "Database promoted: writable in term 4".
function sentence({kind, message}) {
  const words = kind.replace('.', ' ').replace(/[A-Z]/g, letter => ` ${letter.toLowerCase()}`);
  if (kind === 'leader') return message.replace('nobody leads', 'No leader');
  return `${capitalized(words)}: ${message}`;
}

// "member 1 leads in term 2" becomes "db1 leads in term 2".
function withNames(text, cluster, status) {
  const named = text.replace(/^member (\d+) leads/, (all, number) => {
    const member = cluster.members.find(one => one.number === Number(number));
    return member ? `${member.id} leads` : all;
  });
  if (!cluster.bridge) return named;
  return withNodeNames(named.replace(/^Cluster: | in term \d+/g, ''), status.bridge?.sites ?? []);
}
