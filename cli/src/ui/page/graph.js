// Draws the small graphs of sites. A time without a value stays empty, so missing data never looks like zero.

import { svg } from './dom.js';

// The graph is stretched to its box, so these are only the units of its coordinates.
const WIDTH = 300;
const HEIGHT = 100;
// The highest value stays this far below the top.
const HEADROOM = 1.1;
// In multiples of the typical value. One timeout would otherwise flatten a whole graph of latencies.
const MAX_SPIKE = 4;

/** @type {(samples: Sample[]) => number} */
export const peak = samples => Math.max(0, ...samples.map(({ value }) => value));

/** @type {(samples: Sample[]) => number} */
const typical = samples => samples.map(({ value }) => value).sort((a, b) => a - b)[Math.floor(samples.length / 2)] ?? 0;

/**
 * The first series is filled, and explains its samples on hover. `marks` are vertical lines.
 * @type {(series: Sample[][], frame: GraphFrame) => Element}
 */
export function graph(series, { fromMs, untilMs, minTop, cutsSpikes, marks, label }) {
  const [first, ...others] = series;
  const top = Math.max(minTop, Math.min(peak(first), cutsSpikes ? MAX_SPIKE * typical(first) : Infinity)) * HEADROOM;
  /** @type {Scale} */
  const scale = {
    x: ms => Number((WIDTH * Math.max(0, ms - fromMs) / (untilMs - fromMs)).toFixed(1)),
    y: value => Number((HEIGHT * Math.max(0, 1 - value / top)).toFixed(1)),
  };
  return svg('svg', { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': label },
    runs(first).map(run => [area(run, scale), line(run, scale, 'line')]),
    others.flatMap(runs).map(run => line(run, scale, 'line second')),
    first.map(sample => hoverTarget(sample, scale)),
    marks.filter(({ atMs }) => atMs > fromMs && atMs < untilMs)
      .map(({ atMs, title }) => svg('path', { class: 'mark', d: `M${scale.x(atMs)} 0V${HEIGHT}` }, svg('title', {}, title))));
}

/** Splits at gaps, and between partial and complete samples. @type {(samples: Sample[]) => Sample[][]} */
function runs(samples) {
  /** @type {Sample[][]} */
  const all = [];
  samples.forEach((sample, index) => {
    const previous = samples[index - 1];
    if (previous?.untilMs === sample.fromMs && previous.isPartial === sample.isPartial) all[all.length - 1].push(sample);
    else all.push([sample]);
  });
  return all;
}

/** Through the middle of each sample, and level at both ends. @type {(run: Sample[], scale: Scale) => string} */
function points(run, { x, y }) {
  const first = run[0];
  const last = run[run.length - 1];
  const middles = run.map(({ fromMs, untilMs, value }) => `${x((fromMs + untilMs) / 2)} ${y(value)}`);
  return [`${x(first.fromMs)} ${y(first.value)}`, ...middles, `${x(last.untilMs)} ${y(last.value)}`].join('L');
}

/** @type {(run: Sample[], scale: Scale, kind: string) => Element} */
const line = (run, scale, kind) => svg('path', { class: run[0].isPartial ? `${kind} partial` : kind, d: `M${points(run, scale)}` });

/** @type {(run: Sample[], scale: Scale) => Element | false} */
const area = (run, scale) => !run[0].isPartial
  && svg('path', { class: 'area', d: `M${scale.x(run[0].fromMs)} ${HEIGHT}L${points(run, scale)}V${HEIGHT}Z` });

/** @type {(sample: Sample, scale: Scale) => Element} */
function hoverTarget({ fromMs, untilMs, title }, { x }) {
  return svg('rect', { x: x(fromMs), width: (x(untilMs) - x(fromMs)).toFixed(1), height: HEIGHT }, svg('title', {}, title));
}
