// What the reader can do. Each action says what it does, asks before it begins, and shows the same as a command.

import {element, show} from './dom.js';
import {duration} from './format.js';
import {token} from './token.js';

const dialog = document.getElementById('action');
let shown; // The action in the dialog.

// An action with a `check` is only a dry run until the reader has seen its risk.
const needsCheck = action => action.check && action.risk == null;

const actions = {
  switchover: member => ({
    title: `Make ${member} the leader?`,
    text: 'Writes pause for a moment, usually for less than a second. Nothing is lost. '
      + `If ${member} cannot take over, nothing changes.`,
    button: `Make ${member} the leader`,
    command: `sudo wolfscale switchover --to ${member}`,
    path: 'cluster/switchover',
    body: {to: member},
    done: answer => `${answer.leader_id} leads.`
      + (answer.pause_ms == null ? '' : ` Writes paused for ${duration(answer.pause_ms / 1000)}.`),
  }),
  // In a bridge between Galera clusters, a site takes the writes instead of a host.
  moveSite: (member, site) => ({
    title: `Make ${site} the primary site?`,
    text: 'The present site becomes read-only, and the other one applies what is left. Then it takes the writes. '
      + 'Applications that bypass the proxy must connect there. Nothing is lost. If this cannot finish, the present '
      + 'site continues.',
    button: 'Switch over',
    command: `sudo wolfscale switchover ${site}`,
    path: 'cluster/switchover',
    body: {to: member},
    done: () => `The primary site is ${site} now.`,
  }),
  failover: (member, site) => ({
    title: `Fail over to ${site}?`,
    text: 'Writes that the primary site has not shipped will be missing. First make sure that the primary site is '
      + 'really down. If only its agent or the link has failed, its nodes still take writes, and then both sites do.',
    check: 'Show what would be lost',
    button: 'Fail over',
    command: 'sudo wolfscale failover',
    commandHost: member,
    path: `cluster/switchover?site=${encodeURIComponent(member)}`,
    body: {to: member, force: true, raise_counters: true},
    done: () => `The failover to ${site} has begun. The line "Writes" shows when that site takes them.`,
  }),
  rebuild: member => ({
    title: `Replace the database of ${member}?`,
    text: `${member} gets a copy of another member's database, and its own data is removed. `
      + 'Until then, it answers no reads. The cluster goes on.',
    button: `Replace the database of ${member}`,
    command: `sudo wolfscale rebuild ${member}`,
    path: `cluster/members/${encodeURIComponent(member)}/rebuild`,
    body: {},
    done: () => `${member} has been told. You can follow the copy on this page.`,
  }),
  verify: () => ({
    title: 'Compare the rows of all members?',
    text: 'Clients can read and write meanwhile. Large databases take hours.',
    button: 'Compare',
    command: 'sudo wolfscale verify',
    path: 'cluster/verify',
    body: {},
    done: () => 'The comparison has begun. You can follow it on this page.',
  }),
  backup: () => ({
    title: 'Make a backup now?',
    text: 'Clients can read and write meanwhile.',
    button: 'Make a backup',
    command: 'sudo wolfscale backup now',
    path: 'backup',
    body: {},
    done: () => 'The backup begins in a moment. You can follow it on this page.',
  }),
};

export function askForAction(name, member, site) {
  const action = actions[name](member, site);
  shown = action;
  draw(action, {});
  dialog.showModal();
  if (action.check) run(action, token.get());
  dialog.onclick = event => {
    if (event.target.value === 'cancel') dialog.close();
  };
  dialog.onsubmit = event => {
    event.preventDefault();
    const field = dialog.querySelector('input');
    run(action, field ? field.value.trim() : token.get());
  };
}

async function run(action, secret) {
  const isDryRun = needsCheck(action);
  draw(action, {isRunning: true});
  try {
    const response = await fetch(action.path, {
      method: 'POST',
      headers: {'Content-Type': 'application/json', ...token.headers(secret)},
      body: JSON.stringify(isDryRun ? {...action.body, dry_run: true} : action.body),
    });
    const answer = await response.json();
    if (response.ok) {
      if (secret) token.set(secret);
      if (isDryRun) action.risk = answer.risk ?? 'Both sites answer, so no write would be lost.';
      draw(action, isDryRun ? {} : {result: action.done(answer)});
      dialog.querySelector('button').focus();
    } else {
      const needsToken = response.status === 401 || response.status === 403;
      // Without a token it is no failure yet: the dialog just asks for one.
      draw(action, {failure: needsToken && !secret ? '' : answer.detail, needsToken});
      dialog.querySelector('input')?.focus();
    }
  } catch {
    draw(action, {failure: 'This node does not answer. Look at the history before you try again.'});
  }
}

function draw(action, {isRunning, result, failure, needsToken}) {
  // A late answer must not replace another action's dialog.
  if (action !== shown) return;
  show(dialog, element('form', {},
    element('h2', {id: 'action-title'}, action.title),
    element('p', {}, action.text),
    action.risk && element('p', {class: 'risk'}, action.risk),
    element('p', {class: 'hint'}, `The same on the command line${action.commandHost ? ` of ${action.commandHost}` : ''}:`),
    element('p', {}, element('code', {}, action.command)),
    element('p', {role: 'status', class: failure ? 'failure' : 'result'},
      result ?? failure ?? (isRunning ? 'Working…' : '')),
    needsToken && element('p', {},
      element('label', {for: 'action-token'}, 'Token with the role admin'),
      element('input', {
        id: 'action-token', type: 'password', autocomplete: 'off', spellcheck: 'false', required: true,
      }),
      element('span', {class: 'hint'}, 'Make one: ',
        element('code', {}, 'sudo wolfscale token create --role admin --name console'))),
    element('p', {class: 'buttons'},
      element('button', {type: 'button', value: 'cancel', class: 'quiet'}, result ? 'Close' : 'Cancel'),
      !result && element('button', {value: 'do', disabled: isRunning},
        needsCheck(action) ? action.check : action.button))));
}
