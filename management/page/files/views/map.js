// The map of a virtual host, or of the neighbourhood of one queue or exchange.

import { h } from '../dom.js';
import { at, get, Refusal } from '../api.js';
import { go, here, link } from '../address.js';
import { named } from '../bindings.js';
import { colour, diagnose, findingText, labelOf } from '../health.js';
import { legend, picture, shapes } from '../map/draw.js';
import { edgeID, group, kindOf, nameOf, outstanding, pathsThrough } from '../map/group.js';
import { layout } from '../map/layout.js';
import { routeBar, testRoute, withRoute } from '../map/routetest.js';
import { restricted } from '../role.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */
/** @typedef {import('../map/group.js').Box} Box */
/** @typedef {import('../map/group.js').Edge} Edge */
/** @typedef {import('../map/group.js').Graph & {truncated: boolean, clients_incomplete: boolean}} Graph */

/**
 * @typedef {object} Data
 * @property {string} vhost
 * @property {string} centre the ID of the object whose neighbourhood this is, or ''
 * @property {Graph | null} graph null if the virtual host or that object does not exist
 * @property {import('../health.js').Finding[]} findings of queues and exchanges, the worst first
 * @property {import('../map/routetest.js').Route | null} route
 */

/** The number of members that one click takes out of a group. */
const openStep = 25;
/** The number of objects that keep a box of their own, for each reason. */
const apartMax = 12;
/** A wider map scrolls instead of shrinking further. */
const scaleMin = 0.8;

export const title = () => t('Map');

/** @param {Context} c @returns {Promise<Data>} */
export async function load(c) {
	const { queue, exchange } = c.query;
	const chosen = c.query.vhost ?? '';
	if ((c.state.chosen ??= chosen) !== chosen) {
		c.state.chosen = chosen;
		go(link(['map']), true); // the rest of the address refers to the previous virtual host
	}
	const vhost = c.path[0] ?? c.query.vhost ?? (c.state.vhost ??= await busiestVHost());
	const centre = queue ? `queue:${queue}` : exchange ? `exchange:${exchange === named('') ? '' : exchange}` : '';
	const absent = (/** @type {unknown} */ e) => (e instanceof Refusal && e.status === 404 ? null : Promise.reject(e));
	const [graph, diagnosis, route] = await Promise.all([
		get(at`warren/map/${vhost}`, queue ? { queue } : { exchange }).catch(absent),
		diagnose(vhost),
		testRoute(vhost, c.query),
	]);
	const scope = JSON.stringify([vhost, centre]);
	if (c.state.map?.scope !== scope) c.state.map = { scope, apart: new Set() };
	if (graph) measureDeadLetters(c.state.map, graph.edges);
	const findings = (diagnosis?.findings ?? []).filter((f) => f.vhost === vhost && ['queue', 'exchange'].includes(f.object_type));
	return { vhost, centre, graph, findings, route };
}

/** The virtual host to show if none is chosen. @returns {Promise<string>} */
async function busiestVHost() {
	/** @type {Obj[]} */
	const all = await get('vhosts', { columns: 'name,messages,message_stats.publish_details.rate' });
	const rate = (/** @type {Obj} */ x) => x.message_stats?.publish_details?.rate ?? 0;
	return all.sort((a, b) => rate(b) - rate(a) || (b.messages ?? 0) - (a.messages ?? 0))[0]?.name ?? '/';
}

/**
 * Nodes report the totals of dead letters, so their rate is the rise during the last half minute.
 * @param {Obj} state @param {Edge[]} edges
 */
function measureDeadLetters(state, edges) {
	const now = { ms: Date.now(), totals: new Map(edges.flatMap((e) => (e.total === undefined ? [] : [[edgeID(e), e.total]]))) };
	state.polls = [...(state.polls ?? []).filter((/** @type {Obj} */ p) => now.ms - p.ms < 32_000), now];
	const [{ ms, totals }] = state.polls;
	for (const e of edges) {
		const rise = (e.total ?? NaN) - totals.get(edgeID(e));
		if (e.total === 0) e.rate = 0;
		else if (rise >= 0 && now.ms - ms >= 2000) e.rate = (1000 * rise) / (now.ms - ms);
	}
}

/** @param {Context} c @param {Data} data */
export function show(c, data) {
	const { vhost, centre, graph } = data;
	const whole = link(['map', vhost]);
	const name = nameOf(centre) || t('(default exchange)');
	const head = h(
		'div.heads',
		null,
		h(
			'h1',
			null,
			h('span.path', null, t('Map'), ' · '),
			centre ? [h('a.path', { href: whole }, vhostLabel(vhost)), h('span.path', null, ' · '), name] : vhostLabel(vhost),
		),
		h(
			'div.buttons',
			null,
			c.query.expand && h('button', { type: 'button', onclick: () => c.set({ expand: null, count: null }) }, t('Collapse group')),
			centre && h('a', { href: whole }, t('Show the whole virtual host')),
		),
	);
	if (!graph) return [head, h('p.empty', null, t('{name} does not exist, or you cannot access it.', { name: centre ? name : vhost }))];
	if (!graph.nodes.length) return [head, h('p.empty', null, restricted(c, vhost) ? t('There is nothing here that you may see.') : t('This virtual host has no queues or exchanges yet. They appear here when they are declared.'))];
	const scene = compose(c, data, graph);
	return [
		head,
		!restricted(c, vhost) && routeBar(c, graph, centre, data.route),
		graph.truncated && h('p.muted', null, t('The map is too large to show every object. Open a queue or an exchange to see its neighbourhood.')),
		graph.clients_incomplete && h('p.muted', null, t('Some clients may be missing: a node did not list all its connections.')),
		h('div.map-canvas', { key: c.state.map.scope, mounted: (/** @type {HTMLElement} */ dom) => watch(c, dom) }, picture(scene)),
		legend(scene.edges),
	];
}

/** @param {string} vhost */
const vhostLabel = (vhost) => (vhost === '/' ? t('Default virtual host') : vhost);

/** Follows the width of the canvas. A narrow one starts at the queues. @param {Context} c @param {HTMLElement} dom */
function watch(c, dom) {
	c.state.observer?.disconnect();
	let first = true;
	c.state.observer = new ResizeObserver(() => {
		if (!dom.clientWidth) return;
		c.state.room = dom.clientWidth;
		c.redraw();
		const start = (dom.querySelector('.map-centre') ?? dom.querySelector('.map-queue'))?.getBoundingClientRect();
		if (first && start) dom.scrollLeft = start.left - 48 - dom.getBoundingClientRect().left;
		first = false;
	});
	c.state.observer.observe(dom);
}

/** @param {Context} c */
export const leave = (c) => c.state.observer?.disconnect();

/** @param {Context} c @param {Data} data @param {Graph} graph @returns {import('../map/draw.js').Scene} */
function compose(c, data, graph) {
	const state = c.state.map;
	const room = c.state.room ?? 1000;
	const count = Math.min(Number(c.query.count) || openStep, 500);
	const key = JSON.stringify([room, c.query.expand, count, t('Map')]);
	if (state.data !== data || state.key !== key) Object.assign(state, { data, key }, arrange(state, data, graph, c.query.expand, count, room));
	/** @type {ReturnType<typeof arrange>} */
	const { boxes, edges, boxOf, placed, onRoute } = state;
	/** @type {Map<string, import('../map/draw.js').Mark>} */
	const marks = new Map();
	for (const f of data.findings.toReversed()) {
		marks.set(boxOf.get(objectOf(f)) ?? '', { colour: colour(f.level), label: labelOf(f), text: findingText(f) });
	}
	const pointed = boxes.some((b) => b.id === state.pointed);
	return {
		boxes,
		edges,
		placed,
		marks,
		scale: Math.max(scaleMin, Math.min(1, room / placed.width)),
		lit: pointed ? pathsThrough(edges, state.pointed) : onRoute,
		centre: data.centre,
		moving: !c.paused && !c.silent,
		href: (b) => {
			if (b.members.length === 1) return addressOf(data.vhost, b);
			return link(here().path, { ...c.query, expand: b.id, count: b.id === c.query.expand ? count + openStep : null });
		},
		point: (id) => {
			state.pointed = id;
			queueMicrotask(c.redraw); // a redraw that removes the focused box also calls this
		},
	};
}

/** @param {Obj} finding */
const objectOf = (finding) => `${finding.object_type}:${finding.object ?? ''}`;

/**
 * Groups and places the objects. An object that has stood out once keeps its box, so that the map
 * does not change with every burst of traffic.
 * @param {Obj} state @param {Data} data @param {Graph} graph @param {string | undefined} open @param {number} count @param {number} room
 */
function arrange(state, { centre, findings, route }, graph, open, count, room) {
	const { nodes, edges: all, path, start } = withRoute(graph, route);
	const troubled = findings.slice(0, apartMax).map(objectOf);
	for (const id of [...troubled, ...outstanding(nodes)]) if (state.apart.size < 2 * apartMax) state.apart.add(id);
	const reached = path.slice(0, apartMax).map((e) => e.to);
	const { boxes, edges, boxOf } = group({ nodes, edges: all }, new Set([...state.apart, ...troubled, ...reached, centre, start]), open, count);
	const moved = path.map((e) => ({ ...e, from: boxOf.get(e.from) ?? '', to: boxOf.get(e.to) ?? '' }));
	const onRoute = start ? new Set([start, ...moved.flatMap((e) => [edgeID(e), e.to])]) : null;
	const placed = layout(shapes(boxes, edges), edges, room, state.placed);
	return { boxes, edges, boxOf, placed, onRoute };
}

/** @param {string} vhost @param {Box} b */
function addressOf(vhost, b) {
	const list = `${kindOf(b.id)}s`;
	if (b.connection) return link(['connections', b.connection]);
	if (b.kind === 'publisher') return link(['links']); // a link that has not published
	return link(b.missing ? [list] : [list, vhost, named(b.name)]);
}
