// Line charts in SVG. One crosshair runs through all charts of a view. A period with unknown
// samples is drawn as a band that names the reason, and no line crosses it.

import { here } from './address.js';
import { draw, h } from './dom.js';
import { amount, bytes, exact, moment, short } from './format.js';
import { t } from './texts.js';

/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {{at: number, value: number}} Point */
/** @typedef {{from: number, to: number, reason: string}} Gap the samples after from, up to to, are unknown */
/** @typedef {Point[] & {gaps?: Gap[]}} Points ordered by time */
/**
 * @typedef {object} Line
 * @property {string} name
 * @property {Points} points
 * @property {number} [colour] selects a class from l0 to l5; the default is the line's index
 * @property {number | null} [current] the value for the legend, or null if it is unknown; the default is the latest sample
 */
/** @typedef {{from: number, to: number, colour: string, text: string}} Mark an event of the timeline */
/** @typedef {{age: number, step: number, strip?: boolean, marks?: Mark[]}} Over age and step are in seconds; a strip is 60 px high and has no axes */
/** @typedef {Over & {title: string, lines: Line[], unit?: (n: number) => string, whole?: boolean}} Chart whole: the values are counts */
/** @typedef {{from: number, to: number, ticks: number[], left: number, right: number, top: number, bottom: number}} Frame */

/** The time ranges: name, length and the step between samples, in seconds. */
const ranges = /** @type {[() => string, number, number][]} */ ([
	[() => `1 ${t('min')}`, 60, 5],
	[() => `10 ${t('min')}`, 600, 5],
	[() => `1 ${t('h')}`, 3600, 60],
	[() => `8 ${t('h')}`, 28800, 600],
	[() => `24 ${t('h')}`, 86400, 1800],
]);

/** For how many seconds nodes keep samples, by the first part of the address. All others are kept for a day. */
const retention = new Map([
	['exchanges', 3600],
	['connections', 600],
	['channels', 600],
]);

/** The ranges for which the current view has samples. */
function offered() {
	return ranges.filter(([, age]) => age <= (retention.get(here().path[0]) ?? age));
}

/** The range that the address selects. @param {Record<string, string>} query */
export function range(query) {
	return offered().find(([, age]) => String(age) === query.range) ?? ranges[1];
}

/** The parameters that request samples. @param {Record<string, string>} query @param {...string} kinds */
export function samples(query, ...kinds) {
	const [, age, step] = range(query);
	return Object.fromEntries(
		kinds.flatMap((x) => [
			[`${x}_age`, age],
			[`${x}_incr`, step],
		]),
	);
}

/** The samples of a gauge. @param {Obj | undefined} details @returns {Points} */
export function depths(details) {
	const all = /** @type {Obj[]} */ (details?.samples ?? []);
	const points = all.map((x) => ({ at: x.timestamp, value: x.sample })).sort((a, b) => a.at - b.at);
	return Object.assign(points, { gaps: details?.gaps });
}

/** The rate per second between the samples of a counter. @param {Obj | undefined} details @returns {Points} */
export function rates(details) {
	const all = depths(details);
	const points = all
		.slice(1)
		.flatMap((x, i) =>
			broken(all, all[i].at, x.at) ? [] : { at: x.at, value: Math.max(0, ((x.value - all[i].value) * 1000) / (x.at - all[i].at)) },
		);
	return Object.assign(points, { gaps: all.gaps });
}

/** The sum of lines that were sampled together. @param {Points} a @param {Points} b @returns {Points} */
function sum(a, b) {
	const points = a.map((p) => ({ at: p.at, value: p.value + (b.find((x) => x.at === p.at)?.value ?? 0) }));
	return Object.assign(points, { gaps: a.gaps });
}

/** Whether a gap lies between two times. @param {Points} points @param {number} from @param {number} to */
function broken(points, from, to) {
	return (points.gaps ?? []).some((g) => g.from < to && g.to > from);
}

/**
 * The SVG paths of a line, and of the area between it and the baseline.
 * @param {Points} points
 * @param {number} from earlier points are left out
 * @param {(p: Point) => number[]} place
 */
function paths(points, from, place) {
	/** @type {Point[][]} */
	const runs = [];
	points
		.filter((p) => p.at >= from)
		.forEach((p, i, all) => (i && !broken(points, all[i - 1].at, p.at) ? runs[runs.length - 1].push(p) : runs.push([p])));
	/** @param {Point[]} run */
	const through = (run) => `M${run.map((p) => place(p).map((n) => n.toFixed(1)).join(' ')).join('L')}`;
	return {
		line: runs.map((run) => `${through(run)}h0`).join(''), // h0 makes a single point visible
		area: runs.map((run) => `${through([{ at: run[0].at, value: 0 }, ...run, { at: run[run.length - 1].at, value: 0 }])}Z`).join(''),
	};
}

/** The full height of a spark line is at least this value, so that a few messages stay a small bump. */
const sparkScale = 20;

/** A small line without labels: a dash if nothing is known, and a grey baseline if all values are 0. @param {Points} points */
export function spark(points) {
	if (!points.length) return amount(undefined);
	const last = points[points.length - 1];
	// An idle queue in a long list has only its current value.
	const all = points.length > 1 || points.gaps ? points : [{ at: last.at - 1, value: last.value }, last];
	const from = all[0].at;
	const to = Math.max(from + 1, last.at, ...(points.gaps ?? []).map((g) => g.to));
	const most = Math.max(...all.map((p) => p.value));
	const { line, area } = paths(all, from, (p) => [((p.at - from) / (to - from)) * 78 + 1, 18 - (p.value / Math.max(most, sparkScale)) * 16]);
	return h(
		'svg.spark',
		{ viewBox: '0 0 80 20', 'aria-hidden': 'true', class: most ? 'l0' : 'idle' },
		h('path.area', { d: area }),
		h('path.line', { d: line }),
	);
}

/**
 * Round values from 0 to at least most, in at most four steps.
 * @param {number} most
 * @param {Chart} chart
 */
function valueTicks(most, { unit, whole }) {
	const least = Math.max(most / 4, whole || unit === bytes ? 1 : 0.5);
	const scale = unit === bytes ? 1024 ** Math.floor(Math.log(least) / Math.log(1024)) : 1;
	const decade = scale * 10 ** Math.floor(Math.log10(least / scale));
	const step = ([1, 2, 5].find((x) => x * decade >= least) ?? 10) * decade;
	return Array.from({ length: Math.ceil(Math.max(most, 1) / step) + 1 }, (_, i) => i * step);
}

/** Round local times within a frame, at least 80 px apart. @param {Frame} frame */
function timeTicks({ from, to, left, right }) {
	const least = (((to - from) / 1000) * 80) / (right - left);
	const step = 1000 * ([10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600].find((s) => s >= least) ?? 43200);
	const zone = new Date(to).getTimezoneOffset() * 60_000;
	const all = [];
	for (let at = Math.ceil((from - zone) / step) * step + zone; at <= to; at += step) {
		all.push({ at, text: new Date(at).toLocaleTimeString('en-GB', { timeStyle: step < 60_000 ? 'medium' : 'short' }) });
	}
	return all;
}

/** The approximate width of a text in px. @param {string} text */
const width = (text) => [...text].reduce((all, letter) => all + (letter > '\u2fff' ? 12.5 : 7.4), 0);

/** The text for a gap's reason, or '' if the gap needs no explanation. @param {string} reason */
function explain(reason) {
	/** @type {Record<string, string>} */
	const texts = {
		node_down: t('Node lost'),
		no_leader: t('No leader'),
		no_majority: t('No majority'),
		leader_changed: t('Leader changed'),
	};
	return texts[reason] ?? '';
}

/** The gaps to draw, by time. Each reaches to the next sample. @param {Chart} chart @param {Frame} frame @returns {Gap[]} */
function bands({ lines, step }, { from, to }) {
	const all = (lines.find((x) => x.points.gaps)?.points.gaps ?? []).filter((g) => explain(g.reason)).sort((a, b) => a.from - b.from);
	return all
		.map((g, i) => ({ ...g, from: Math.max(g.from, from), to: Math.min(g.to + step * 1000, all[i + 1]?.from ?? to) }))
		.filter((g) => g.to > g.from);
}

/** The point of a line that is nearest to a time, unless a gap lies between them. @param {Points} points @param {number} at */
function nearest(points, at) {
	const p = points.reduce((a, b) => (Math.abs(b.at - at) < Math.abs(a.at - at) ? b : a), points[0]);
	const hidden = (points.gaps ?? []).some((g) => explain(g.reason) && g.from < at && at <= g.to);
	return hidden ? undefined : p;
}

/** The time of the crosshair in all charts, or 0. */
let crosshair = 0;

class ChartElement extends HTMLElement {
	constructor() {
		super();
		/** @type {Chart | null} */
		this.shown = null;
		this.wide = 0;
		this.sized = new ResizeObserver(([entry]) => {
			const wide = Math.round(entry.contentRect.width);
			if (wide !== this.wide) {
				this.wide = wide;
				requestAnimationFrame(this.redraw); // drawing can change the height, which an observer must not do
			}
		});
		this.redraw = () => this.render();
		this.onpointermove = (/** @type {PointerEvent} */ e) => this.point(e.clientX);
		this.onpointerleave = () => this.point(null);
	}

	connectedCallback() {
		this.sized.observe(this);
		document.addEventListener('crosshair', this.redraw);
	}

	disconnectedCallback() {
		this.sized.disconnect();
		document.removeEventListener('crosshair', this.redraw);
	}

	/** @param {Chart} data */
	set data(data) {
		this.shown = data;
		this.render();
	}

	/** Moves the crosshair. @param {number | null} clientX */
	point(clientX) {
		const { from, to, left, right } = this.frame();
		const x = clientX === null ? -1 : clientX - this.getBoundingClientRect().left;
		crosshair = x < left || x > right ? 0 : from + ((x - left) / (right - left)) * (to - from);
		document.dispatchEvent(new Event('crosshair'));
	}

	/** The plot's times, values and edges. It begins with the first sample, so that a new cluster fills it. @returns {Frame} */
	frame() {
		const data = /** @type {Chart} */ (this.shown);
		const { lines, age, strip, unit = short } = data;
		const times = lines.flatMap(({ points }) => [
			...points.map((p) => p.at),
			...(points.gaps ?? []).filter((g) => explain(g.reason)).flatMap((g) => [g.from, g.to]),
		]);
		const to = times.length ? Math.max(...times) : Date.now();
		const from = Math.max(to - age * 1000, Math.min(to - 60_000, ...times));
		const most = Math.max(0, ...lines.flatMap((x) => x.points.filter((p) => p.at >= from).map((p) => p.value)));
		const ticks = valueTicks(most, data);
		const left = strip ? 1 : Math.max(...ticks.map((n) => width(unit(n)))) + 10;
		return { from, to, ticks, left, right: this.wide - 4, top: strip ? 2 : 8, bottom: strip ? 28 : 140 };
	}

	render() {
		if (!this.shown) return;
		const { title, lines, strip, unit = short } = this.shown;
		const frame = this.frame();
		const cross = crosshair >= frame.from && crosshair <= frame.to ? crosshair : 0;
		const values = lines.map((x, i) => {
			const p = nearest(x.points, cross || frame.to);
			const value = cross || x.current === undefined ? p?.value : x.current;
			const known = typeof value === 'number';
			return { name: x.name, class: `l${x.colour ?? i}`, p, text: known ? unit(value) : '–', exact: known && exact(value) };
		});
		const label = `${title}: ${values.map((x) => `${x.name} ${x.text}`).join(', ')}`;
		draw(this, [
			h(
				'div.legend',
				null,
				h('strong', null, title),
				values.map((x) => h('span', { class: x.class, title: x.exact }, `${x.name} `, h('b', null, x.text))),
			),
			h(
				'svg',
				{ width: this.wide, height: frame.bottom + (strip ? 2 : 20), role: 'img', 'aria-label': label },
				this.wide > 0 && plot(this.shown, frame, cross, values),
			),
		]);
	}
}

customElements.define('warren-chart', ChartElement);

/**
 * The contents of a chart's SVG.
 * @param {Chart} data
 * @param {Frame} frame
 * @param {number} cross the time of the crosshair, or 0
 * @param {{class: string, p?: Point}[]} values one for each line
 */
function plot(data, frame, cross, values) {
	const { lines, strip, unit = short } = data;
	const { from, to, ticks, left, right, top, bottom } = frame;
	/** @param {number} at */
	const x = (at) => left + ((at - from) / (to - from)) * (right - left);
	/** @param {number} value */
	const y = (value) => bottom - (value / ticks[ticks.length - 1]) * (bottom - top);
	/** A text that is centred where it fits. @param {string} text @param {number} middle @param {number} baseline */
	const centred = (text, middle, baseline) =>
		h('text', { x: Math.max(width(text) / 2, Math.min(middle, right - width(text) / 2)), y: baseline, 'text-anchor': 'middle' }, text);
	const gaps = bands(data, frame);
	const empty = !gaps.length && lines.every((line) => !line.points.length);
	const middle = (top + bottom) / 2 + 4;
	const shapes = lines.map((line) => paths(line.points, from, (p) => [x(p.at), y(p.value)]));
	const pointed = gaps.find((g) => g.from < cross && cross <= g.to);
	return [
		(strip || empty ? [0] : ticks).map((value) =>
			h(
				'g.axis',
				null,
				h('line', { x1: left, x2: right, y1: y(value), y2: y(value) }),
				!strip && h('text', { x: left - 6, y: y(value) + 4, 'text-anchor': 'end' }, unit(value)),
			),
		),
		gaps.map((g) => {
			const wide = x(g.to) - x(g.from);
			const full = t('Unknown ({reason})', { reason: explain(g.reason) });
			const text = [full, explain(g.reason)].find((s) => width(s) < wide + 8);
			return h(
				'g.gap',
				null,
				h('title', null, full),
				h('rect', { x: x(g.from), y: top, width: wide, height: bottom - top }),
				text && centred(text, x(g.from) + wide / 2, middle),
			);
		}),
		shapes.slice(0, 2).map(({ area }, i) => h('path.area', { class: values[i].class, d: area })),
		shapes.map(({ line }, i) => h('path.line', { class: values[i].class, d: line })),
		!strip && !cross && timeTicks(frame).map(({ at, text }) => x(at) + width(text) / 2 < right + 8 && centred(text, x(at), bottom + 16)),
		cross > 0 &&
			h(
				'g.cross',
				null,
				h('line', { x1: x(cross), x2: x(cross), y1: top, y2: bottom }),
				centred(pointed ? `${moment(cross)} · ${explain(pointed.reason)}` : moment(cross), x(cross), strip ? middle : bottom + 16),
				values.map((v) => v.p && h('circle', { class: v.class, cx: x(v.p.at), cy: y(v.p.value), r: 3 })),
			),
		(data.marks ?? []).filter((m) => m.to >= from).map((m) => drawMark(m, frame, x)),
		empty && centred(t('No samples yet'), (left + right) / 2, middle),
	];
}

/**
 * A line at the beginning of an event, and a bar above the plot while it lasts. An event after the latest sample is at the right edge.
 * @param {Mark} mark
 * @param {Frame} frame
 * @param {(at: number) => number} x
 */
function drawMark(mark, { from, to, top, bottom }, x) {
	const [begin, end] = [mark.from, mark.to].map((at) => x(Math.max(from, Math.min(at, to))));
	return h(
		'g.mark',
		{ class: mark.colour },
		h('title', null, `${moment(mark.from)} ${mark.text}`),
		mark.from >= from && h('line', { x1: begin, x2: begin, y1: top, y2: bottom }),
		h('rect', { x: begin - 4, y: top - 4, width: end - begin + 8, height: 7, rx: 3.5 }),
	);
}

/** @param {Chart} data */
export function chart(data) {
	return h('figure.chart', { key: data.title, class: data.strip ? 'strip' : null }, h('warren-chart', { data }));
}

/**
 * The message rates of a queue, a channel, a vhost or the cluster. The rarer ones have a line only while they are not 0.
 * @param {Obj} stats RabbitMQ's message_stats
 * @param {Over} over
 */
export function rateChart(stats, over) {
	const rare = [
		{ name: t('confirmed'), colour: 3, points: rates(stats.confirm_details) },
		{ name: t('redelivered'), colour: 4, points: rates(stats.redeliver_details) },
		{ name: t('unroutable'), colour: 5, points: sum(rates(stats.drop_unroutable_details), rates(stats.return_unroutable_details)) },
	];
	return chart({
		title: t('Messages per second'),
		...over,
		lines: [
			{ name: t('in'), points: rates(stats.publish_details) },
			{ name: t('out'), points: rates(stats.deliver_get_details) },
			{ name: t('acknowledged'), points: rates(stats.ack_details) },
			...rare.filter((x) => x.points.some((p) => p.value > 0)),
		],
	});
}

/**
 * The number of messages in a queue, a vhost or the cluster.
 * @param {Obj} lengths
 * @param {Over} over
 */
export function lengthChart(lengths, over) {
	return chart({
		title: t('Queued messages'),
		...over,
		whole: true,
		lines: [
			{ name: t('ready'), points: depths(lengths.messages_ready_details), current: lengths.messages_ready ?? null },
			{ name: t('unacknowledged'), points: depths(lengths.messages_unacknowledged_details), current: lengths.messages_unacknowledged ?? null },
		],
	});
}

/** Buttons for the ranges. @param {import('./app.js').Context} c */
export function rangePicker(c) {
	const [, selected] = range(c.query);
	return h(
		'div.choice',
		{ role: 'group', 'aria-label': t('Time range') },
		offered().map(([name, age]) =>
			h(
				'button',
				{
					type: 'button',
					'aria-pressed': String(age === selected),
					onclick: () => c.set({ range: age === 600 ? null : String(age) }),
				},
				name(),
			),
		),
	);
}
