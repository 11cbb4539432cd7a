// Keeps the page up to date. Reads `console/events` with fetch(), because an EventSource cannot send a token.

import {askForAction} from './actions.js';
import {addPoint, showCharts} from './chart.js';
import {showJobs} from './jobs.js';
import {token} from './token.js';
import {showCluster, showHistory, showLost} from './view.js';

const silenceMax = 25_000; // The node sends something every ten seconds.
const retryAfter = 2_000;

let points = [];
let newestEvent;
let last; // The newest snapshot, and when it came.
let stream = new AbortController();

const find = id => document.getElementById(id);
const wait = milliseconds => new Promise(resolve => setTimeout(resolve, milliseconds));

async function* eventsOf(response, onData) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = '';
  for (;;) {
    const {done, value} = await reader.read();
    if (done) return;
    onData();
    text += value;
    const events = text.split('\n\n');
    text = events.pop();
    for (const event of events) {
      const [, name, data] = /^event: (.*)\ndata: (.*)$/.exec(event) ?? [];
      if (name) yield {name, data: JSON.parse(data)};
    }
  }
}

// A browser allows six connections to a node. So a page that nobody sees gives its own back.
async function untilVisible() {
  while (document.hidden) {
    document.title = 'WolfScale';
    await new Promise(resolve => document.addEventListener('visibilitychange', resolve, {once: true}));
  }
}

// Returns when the connection has ended, with the node's problem if it refused the request.
async function follow() {
  stream = new AbortController();
  let watchdog = setTimeout(() => stream.abort(), silenceMax);
  try {
    const response = await fetch('console/events', {headers: token.headers(), signal: stream.signal});
    if (!response.ok) return await response.json();
    const isAlive = () => {
      clearTimeout(watchdog);
      watchdog = setTimeout(() => stream.abort(), silenceMax);
    };
    for await (const {name, data} of eventsOf(response, isAlive)) {
      if (name === 'history') points = data;
      if (name === 'snapshot') receive(data);
    }
  } finally {
    clearTimeout(watchdog);
  }
}

function receive(snapshot) {
  find('login').hidden = true;
  find('content').hidden = false;
  document.body.classList.remove('stale');
  points = addPoint(points, snapshot.point);
  last = {snapshot, at: new Date()};
  showCluster(snapshot);
  showCharts(find('charts'), points, snapshot);
  showJobs(find('jobs'), snapshot);
  const newest = JSON.stringify(snapshot.status.events[0]);
  if (newest !== newestEvent) {
    newestEvent = newest;
    loadHistory();
  }
}

async function loadHistory() {
  try {
    const response = await fetch('events?limit=50&exclude=access', {headers: token.headers()});
    if (response.ok) showHistory(await response.json(), last.snapshot);
  } catch {
    newestEvent = undefined; // The next snapshot asks again.
  }
}

// Resolves when the reader has entered one.
function askForToken(problem) {
  const form = find('login');
  form.hidden = false;
  find('content').hidden = true;
  find('refusal').textContent = token.get() ? problem.detail : '';
  find('token').focus();
  return new Promise(resolve => {
    form.onsubmit = event => {
      event.preventDefault();
      token.set(find('token').value.trim());
      find('token').value = '';
      resolve();
    };
  });
}

document.addEventListener('click', event => {
  const button = event.target.closest('[data-action]');
  if (button) askForAction(button.dataset.action, button.dataset.member, button.dataset.site);
});

document.addEventListener('visibilitychange', () => {
  if (document.hidden) stream.abort();
});

for (;;) {
  await untilVisible();
  let problem;
  try {
    problem = await follow();
  } catch (error) {
    // Usually the connection is lost. An AbortError says that the page itself has ended it.
    if (error.name !== 'AbortError') console.warn(error);
  }
  if (document.hidden) continue;
  if (problem?.status === 401 || problem?.status === 403) {
    await askForToken(problem);
    continue;
  }
  document.body.classList.add('stale');
  showLost(last, problem?.detail);
  await wait(retryAfter);
}
