// Small charts of the last hour.

import {element, show} from './dom.js';
import {byteRate, clock, duration, number} from './format.js';

const pointsMax = 360;
const secondsMin = 600;
const [width, height] = [300, 56];

const charts = [
  {title: 'Commits per second', key: 'commits_per_s', text: number, now: rates => rates.commits_per_s},
  {title: 'Commit latency', key: 'commit_ms', text: value => duration(value / 1000), now: rates => rates.commit_ms},
  {
    // Below a second, it only shows when the agents last spoke to each other.
    title: 'Lag', key: 'lag_s', text: duration, scaleMin: 1,
    now: rates => Math.max(0, ...Object.values(rates.lag_s)),
    isUnknown: cluster => cluster.members.some(member => member.state === 'offline' && member.role !== 'witness'),
  },
  {
    title: 'Replication traffic', key: 'bytes_per_s', text: byteRate,
    now: rates => rates.flows.reduce((sum, flow) => sum + flow.bytes_per_s, 0),
  },
];

export function addPoint(points, point) {
  if (!point || points.at(-1)?.time === point.time) return points;
  return [...points, point].slice(-pointsMax);
}

// In a bridge, commits wait for nobody.
export function showCharts(place, points, {rates, status, cluster}) {
  const shown = charts.filter(chart => !status.bridge || chart.key !== 'commit_ms');
  show(place, element('h2', {}, 'The last hour'),
    element('div', {class: 'charts'}, shown.map(chart => figure(chart, points, rates, cluster))));
}

function figure({title, key, text, now, isUnknown, scaleMin = 0}, points, rates, cluster) {
  const present = now(rates);
  const start = startOf(points);
  const highest = Math.max(0, ...points.map(point => point[key] ?? 0));
  const shown = isUnknown?.(cluster) ? 'unknown' : present == null ? '–' : text(present);
  return element('figure', {},
    element('figcaption', {}, title, element('strong', {}, shown)),
    element('svg', {
      viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: 'none', role: 'img',
      'aria-label': `${title}: ${shown} now, ${text(highest)} at most in the last hour`,
    }, lines(key, points, Math.max(highest, scaleMin), start)),
    element('p', {class: 'scale'},
      element('span', {}, clock(new Date(start * 1000)).slice(0, 5)),
      element('span', {}, `highest ${text(highest)}`)));
}

// The agent has no points from before its own start. The chart grows with them until it shows an hour.
const startOf = points => {
  const end = points.at(-1)?.time ?? 0;
  return Math.min(points[0]?.time ?? 0, end - secondsMin);
};

// A line is interrupted where there is no value, or no agent.
function lines(key, points, highest, start) {
  const end = points.at(-1)?.time ?? 0;
  const x = point => ((width * (point.time - start)) / (end - start)).toFixed(1);
  const y = point => (height - 2 - (height - 6) * (highest ? point[key] / highest : 0)).toFixed(1);
  const runs = [];
  points.forEach((point, index) => {
    if (point[key] == null) return;
    const before = points[index - 1];
    const isNew = !before || before[key] == null || point.time - before.time > 60;
    if (isNew) runs.push([]);
    runs.at(-1).push(point);
  });
  return runs.map(run => {
    const line = run.map(point => `${x(point)} ${y(point)}`).join('L');
    return [
      element('path', {class: 'area', d: `M${x(run[0])} ${height}L${line}L${x(run.at(-1))} ${height}Z`}),
      element('path', {class: 'line', d: `M${line}`}),
    ];
  });
}
