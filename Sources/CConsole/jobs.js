// The running and past jobs of all members.

import {nameOf} from './bridge.js';
import {element, show} from './dom.js';
import {duration, precise} from './format.js';

const pastMax = 10;
const titles = {
  reload: 'Full copy', resync: 'Resynchronisation', adoption: 'Adoption', drill: 'Drill', verify: 'Comparison',
  backup: 'Backup',
};

const timeOf = job => new Date(job.started_at ?? job.finished_at);

export function showJobs(place, {jobs, cluster}) {
  const newestFirst = [...jobs].reverse().sort((a, b) => timeOf(b) - timeOf(a));
  const shown = [
    ...newestFirst.filter(job => job.state === 'running'),
    ...newestFirst.filter(job => job.state !== 'running').slice(0, pastMax),
  ];
  show(place, element('h2', {}, 'Jobs'),
    shown.length === 0 && element('p', {}, 'No job has run yet.'),
    element('ol', {}, shown.map(job => row(job, cluster))));
}

function row(job, cluster) {
  const member = cluster.members.find(({id}) => id === job.member) ?? {id: job.member};
  // A member that does not answer cannot report the end of its job.
  const state = job.state === 'running' && member.state === 'offline' ? 'unknown' : job.state;
  const title = `${titles[job.kind] ?? job.kind} ${cluster.bridge ? `at ${nameOf(member)}` : `on ${member.id}`}`;
  return element('li', {},
    element('time', {datetime: timeOf(job).toISOString()}, precise(timeOf(job))), ' ',
    element('div', {},
      element('p', {}, `${title}: `, element('span', {class: `state ${state}`}, state), extent(job, state)),
      state === 'running' && job.percent != null
        && element('progress', {max: 100, value: job.percent, 'aria-label': title}),
      element('p', {class: 'hint'}, ['unknown', 'interrupted'].includes(state) && 'last report: ', job.detail)));
}

// ", 40 %, 3 min left"; " after 12 s"
function extent({percent, seconds_left: left, started_at: start, finished_at: end}, state) {
  if (state === 'running') return [percent != null && `, ${percent} %`, left != null && `, ${duration(left)} left`];
  const seconds = start && end ? Math.floor((new Date(end) - new Date(start)) / 1000) : 0;
  return seconds >= 1 && ` after ${duration(seconds)}`;
}
