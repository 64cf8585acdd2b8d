// Draws a map as SVG. layout.js decides the positions.

import { h } from '../dom.js';
import { exact, short } from '../format.js';
import { t } from '../texts.js';
import { edgeID } from './group.js';
import { boxHeight } from './layout.js';
import { linkOf } from './links.js';

/** @typedef {import('../dom.js').Child} Child */
/** @typedef {import('./group.js').Box} Box */
/** @typedef {import('./group.js').Edge} Edge */
/** @typedef {import('./layout.js').Layout} Layout */
/** @typedef {{colour: string, label: string, text: string}} Mark a finding on a box */

/**
 * @typedef {object} Scene
 * @property {Box[]} boxes
 * @property {Edge[]} edges
 * @property {Layout} placed
 * @property {number} scale
 * @property {Map<string, Mark>} marks by the ID of a box
 * @property {Set<string> | null} lit the IDs of the highlighted boxes and edges
 * @property {string} centre the ID of the box whose neighbourhood this is
 * @property {boolean} moving whether busy edges are animated
 * @property {(box: Box) => string} href
 * @property {(id: string | null) => void} point is called when the pointer or the focus enters or leaves a box
 */

/** The fonts of styles/map.css. */
const fonts = { name: '600 13px', small: '11.5px', key: '11px' };
const labelMax = 116;
const animatedMax = 60;
const ruler = /** @type {CanvasRenderingContext2D} */ (document.createElement('canvas').getContext('2d'));

/** @param {string} text @param {string} font */
function widthOf(text, font) {
	const wanted = `${font} system-ui, -apple-system, "Segoe UI", Roboto, "Noto Sans", sans-serif`;
	if (ruler.font !== wanted) ruler.font = wanted;
	return Math.ceil(ruler.measureText(text).width);
}

/** Shortens a text in the middle, because names often differ only at the end. @param {string} text @param {string} font @param {number} most */
function clip(text, font, most) {
	const width = widthOf(text, font);
	if (width <= most) return text;
	const all = [...text];
	for (let n = Math.floor((all.length * most) / width); n > 1; n--) {
		const cut = `${all.slice(0, Math.ceil(n / 2)).join('')}…${all.slice(-Math.floor(n / 2)).join('')}`;
		if (widthOf(cut, font) <= most) return cut;
	}
	return '…';
}

/** @param {Box} b */
function countOf({ kind, members: { length } }) {
	const n = exact(length);
	if (kind === 'queue') return t('{n} queues', { n });
	return kind === 'exchange' ? t('{n} exchanges', { n }) : t('{n} clients', { n });
}

/** @param {Box} b */
const titleOf = (b) => linkOf(b)?.title || b.name || (b.members.length > 1 ? countOf(b) : t('(default exchange)'));

/** @param {number | undefined} n */
const perSecond = (n) => (n === undefined ? '–' : `${short(n)}/s`);

/** The second line of a box. @param {Box} b */
function detailOf(b) {
	if (b.missing) return t('does not exist');
	if (b.kind === 'queue') {
		if (b.rate === 0 && b.rate_out === 0) return t('idle');
		return t('{in} in · {out} out', { in: perSecond(b.rate), out: perSecond(b.rate_out) });
	}
	const link = linkOf(b);
	if (link) return link.cluster ? `${perSecond(b.rate)} · ${link.cluster}` : `${link.kind} · ${perSecond(b.rate)}`;
	const several = (b.connections ?? 0) > 1 && `×${b.connections}`;
	return [b.type?.replace(/^x-/, ''), several, (b.rate !== undefined || !b.type) && perSecond(b.rate)].filter(Boolean).join(' · ');
}

/** The routing keys of the edges into a box, as one short text. @param {Edge[]} edges */
function keysOf(edges) {
	const keys = [...new Set(edges.flatMap((e) => (e.kind === 'binding' ? (e.keys ?? []) : [])))].filter(Boolean);
	if (!keys.length) return '';
	const bindings = edges.reduce((n, e) => n + (e.bindings ?? 0), 0);
	const more = keys.length > 1 ? ` +${(keys.length < 3 ? keys.length : bindings) - 1}` : '';
	return clip(keys[0], fonts.key, labelMax - widthOf(more, fonts.key)) + more;
}

/** The sizes that the layout needs. They depend on names only. @param {Box[]} boxes @param {Edge[]} edges */
export function shapes(boxes, edges) {
	const into = Map.groupBy(edges, (e) => e.to);
	return boxes.map((b) => {
		const [least, most, extra] = b.kind === 'queue' ? [184, 260, 92] : linkOf(b) ? [170, 260, 48] : [120, 190, 48];
		const keys = keysOf(into.get(b.id) ?? []);
		const width = Math.max(least, Math.min(most, widthOf(titleOf(b), fonts.name) + extra));
		return { id: b.id, kind: b.kind, width, label: keys ? widthOf(keys, fonts.key) + 8 : 0 };
	});
}

/** @param {Scene} s */
export function picture(s) {
	const { width, height, columns, slots } = s.placed;
	const position = (/** @type {Box} */ b) => (slots.get(b.id)?.column ?? 0) * height + (slots.get(b.id)?.y ?? 0);
	const into = Map.groupBy(s.edges, (e) => e.to);
	const layer = (/** @type {Edge} */ e) => (s.lit?.has(edgeID(e)) ? 2 : 0) + (e.rate === 0 ? 0 : 1);
	const edges = s.edges.toSorted((a, b) => layer(a) - layer(b));
	/** @type {Record<string, string>} */
	const headings = { publisher: t('Publishers'), exchange: t('Exchanges'), queue: t('Queues'), consumer: t('Consumers') };
	const moving = s.moving && s.edges.filter((e) => e.rate).length <= animatedMax;
	return h(
		'svg.map',
		{
			class: s.lit ? 'map-dimmed' : '',
			viewBox: `0 0 ${width} ${height}`,
			width: Math.floor(width * s.scale),
			height: Math.floor(height * s.scale),
			role: 'group',
			'aria-label': t('Map'),
		},
		columns.map((c, i) => c.kind !== columns[i - 1]?.kind && h('text.map-heading', { x: c.x + 2, y: 28 }, headings[c.kind])),
		h('g', { 'aria-hidden': 'true' }, edges.map((e) => edge(s, e, moving))),
		s.boxes.toSorted((a, b) => position(a) - position(b)).map((b) => box(s, b, into.get(b.id) ?? [])),
	);
}

/** @param {Scene} s @param {Edge} e @param {boolean} moving */
function edge(s, e, moving) {
	const id = edgeID(e);
	const [d, to] = [s.placed.paths.get(id), s.placed.slots.get(e.to)];
	if (!d || !to) return null;
	const { x, width } = s.placed.columns[to.column];
	const arrow = s.placed.backward.has(id) ? `M${x + width / 2} ${to.y - boxHeight / 2}l-4 -7h8z` : `M${x} ${to.y}l-7 -4v8z`;
	const state = e.rate === undefined ? 'unknown' : e.rate > 0 ? 'busy' : 'idle';
	const dead = e.kind === 'dead_letter';
	const weight = e.rate && !dead ? Math.min(8, 1.2 + 2 * Math.log10(1 + e.rate)).toFixed(1) : 1.25;
	return h(
		'g.map-edge',
		{ key: id, class: `map-${state} map-${e.kind}${s.lit?.has(id) ? ' map-lit' : ''}` },
		h('title', null, describeEdge(e)),
		h('path.map-line', { d, 'stroke-width': weight }),
		moving && state === 'busy' && !dead && h('path.map-flow', { d, 'stroke-width': Math.max(3, Number(weight)) }),
		h('path.map-arrow', { d: arrow }),
	);
}

/** @param {Edge} e */
function describeEdge(e) {
	return [
		e.kind === 'dead_letter' && [t('Dead letters'), e.total === undefined ? '' : `: ${exact(e.total)}`].join(''),
		e.kind === 'alternate' && t('Alternate exchange'),
		e.keys?.slice(0, 10).filter(Boolean).join(', '),
		e.rate === undefined ? t('Rate not measured') : perSecond(e.rate),
	]
		.filter(Boolean)
		.join('\n');
}

/** @type {Record<string, string>} */
const icons = {
	publisher: 'M1 7.5l13-5.5-4.5 12.5-2.5-5.5zM7 9l7-7',
	exchange: 'M1 8h4c3 0 3-5 6-5h3M5 8c3 0 3 5 6 5h3M5 8h9',
	queue: 'M1 3.5h13v9H1zM7.5 3.5v9M10.75 3.5v9',
	consumer: 'M7.5 2v8M4.5 7l3 3 3-3M1.5 10v3.5h12V10',
};

/** @param {Scene} s @param {Box} b @param {Edge[]} into */
function box(s, b, into) {
	const slot = s.placed.slots.get(b.id);
	if (!slot) return null;
	const { x, width } = s.placed.columns[slot.column];
	const mark = s.marks.get(b.id);
	const several = b.members.length > 1;
	const depth = b.kind === 'queue' && !b.missing ? (b.messages === undefined ? '–' : short(b.messages)) : '';
	const outline = { width, height: boxHeight, rx: b.kind === 'exchange' ? boxHeight / 2 : 8 };
	const lit = into.filter((e) => s.lit?.has(edgeID(e)));
	const label = [
		linkOf(b) ? b.name : titleOf(b),
		several && b.name && countOf(b),
		b.messages !== undefined && t('Messages: {n}', { n: exact(b.messages) }),
		b.consumers !== undefined && t('Consumers: {n}', { n: exact(b.consumers) }),
		detailOf(b),
		mark?.text,
	].filter(Boolean);
	const classes = [`map-${b.kind}`, s.lit?.has(b.id) && 'map-lit', b.missing && 'map-missing', b.id === s.centre && 'map-centre', mark && `map-${mark.colour || 'notice'}`];
	const [enter, leave] = [() => s.point(b.id), () => s.point(null)];
	return h(
		'a.map-box',
		{
			key: b.id,
			class: classes.filter(Boolean).join(' '),
			href: s.href(b),
			transform: `translate(${x} ${slot.y - boxHeight / 2})`,
			'aria-label': label.join(', '),
			'data-id': b.id,
			onpointerenter: (/** @type {PointerEvent} */ e) => e.pointerType === 'touch' || enter(),
			onpointerleave: leave,
			onfocus: enter,
			onblur: leave,
		},
		h('title', null, label.join('\n')),
		several && h('rect.map-shape', { ...outline, x: 5, y: 5, width: width - 10 }),
		h('rect.map-shape', outline),
		h('path.map-icon', { d: icons[b.kind], transform: 'translate(12 14)' }),
		h('text.map-name', { x: 36, y: 19 }, clip(titleOf(b), fonts.name, width - 46 - (depth ? widthOf(depth, fonts.name) + 8 : 0))),
		h('text.map-detail', { x: 36, y: 34 }, clip(detailOf(b), fonts.small, width - 42)),
		depth && h('text.map-depth', { x: width - 12, y: 19, class: b.messages ? '' : 'map-zero' }, depth),
		h('text.map-key', { x: -11, y: boxHeight / 2 - 7 }, keysOf(lit.length ? lit : into)),
		(mark || (several && b.name)) && tag([several && b.name && countOf(b), mark?.label].filter(Boolean).join(' · '), width),
	);
}

/** A label on the upper border of a box. @param {string} text @param {number} boxWidth */
function tag(text, boxWidth) {
	const width = widthOf(text, fonts.key) + 12;
	return h(
		'g.map-tag',
		{ transform: `translate(${boxWidth - width - 10} -9)` },
		h('rect', { width, height: 15, rx: 7.5 }),
		h('text', { x: width / 2, y: 11 }, text),
	);
}

/** Explains the kinds of lines that a map has. @param {Edge[]} edges @returns {Child} */
export function legend(edges) {
	const plain = edges.filter((e) => e.kind !== 'dead_letter');
	/** @type {[boolean, string, string][]} */
	const all = [
		[plain.some((e) => e.rate), 'map-busy', t('Traffic (wider is faster)')],
		[plain.some((e) => e.rate === 0), 'map-idle', t('No traffic')],
		[plain.some((e) => e.rate === undefined), 'map-unknown', t('Rate not measured')],
		[plain.length < edges.length, 'map-busy map-dead_letter', t('Dead letters')],
		[edges.some((e) => e.kind === 'alternate'), 'map-unknown map-alternate', t('Alternate exchange')],
	];
	const sample = (/** @type {string} */ style) => h('path.map-line', { d: 'M1 4h26', 'stroke-width': style === 'map-busy' ? 3 : 1.5 });
	return h(
		'ul.map-legend',
		null,
		all.map(
			([used, style, text]) =>
				used && h('li', null, h('svg.map-edge', { class: style, width: 28, height: 8, 'aria-hidden': 'true' }, sample(style)), text),
		),
	);
}
