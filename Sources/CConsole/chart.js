// Small charts of the last hour.

import {element, show} from './dom.js';
import {byteRate, clock, duration, number} from './format.js';

const pointsMax = 360;
const secondsMin = 600;
const [width, height] = [300, 56];

// An unknown value is missing, so it leaves a gap instead of a zero.
const charts = [
  {title: 'Commits per second', key: 'commits_per_s', text: number},
  // In a bridge, commits wait for nobody.
  {
    title: 'Commit latency', key: 'commit_ms', text: value => duration(value / 1000), missing: '–', only: 'cluster',
  },
  {
    title: 'Writes at risk', key: 'at_risk_s', text: value => (value < 1 ? 'under 1 s' : duration(value)),
    scaleMin: 10, only: 'bridge',
  },
  // Below a second, it only shows when the agents last spoke to each other.
  {title: 'Lag', key: 'lag_s', text: duration, scaleMin: 1},
  {title: 'Replication traffic', key: 'bytes_per_s', text: byteRate},
];

export function addPoint(points, point) {
  if (!point || points.at(-1)?.time === point.time) return points;
  return [...points, point].filter(({time}) => time > point.time - 3600).slice(-pointsMax);
}

export function showCharts(place, points, {present, cluster}) {
  const shown = charts.filter(({only}) => !only || only === (cluster.bridge ? 'bridge' : 'cluster'));
  show(place, element('h2', {}, 'The last hour'),
    element('div', {class: 'charts'}, shown.map(chart => figure(chart, points, present[chart.key]))));
}

function figure({title, key, text, missing = 'unknown', scaleMin = 0}, points, present) {
  const start = startOf(points);
  const highest = Math.max(present ?? 0, ...points.map(point => point[key] ?? 0));
  const shown = present == null ? missing : text(present);
  return element('figure', {id: `chart-${key}`},
    element('figcaption', {}, title, element('strong', {}, shown)),
    element('svg', {
      viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: 'none', role: 'img',
      'aria-label': `${title}: ${shown} now, ${text(highest)} at most in the last hour`,
    }, lines(key, points, Math.max(highest, scaleMin), start)),
    element('p', {class: 'scale'},
      element('span', {}, clock(new Date(start * 1000)).slice(0, 5)),
      element('span', {}, `highest ${text(highest)}`)));
}

// The chart grows with its points until it shows an hour.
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
    const isNew = !before || before[key] == null || point.time - before.time > 25;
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
