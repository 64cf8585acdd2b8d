// The diagnosis, the key numbers, the charts and the nodes, for one vhost or for all.

import { h } from '../dom.js';
import { maybe, Refusal } from '../api.js';
import { acceptanceSection, acceptButton, acceptedBy, acceptForm } from '../acceptances.js';
import { link } from '../address.js';
import { lengthChart, range, rangePicker, rateChart } from '../chart.js';
import { marks, recentIncidents, refreshEvents } from '../events.js';
import { amount, bytes, duration, exact, rate } from '../format.js';
import { addressOf, adviceText, colour, diagnose, findingText, headline } from '../health.js';
import { readAndKeep, recall } from '../lastknown.js';
import { hiddenClients, hiddenObjects, ofVHost } from '../role.js';
import { overviewSource } from '../sources.js';
import { spaceSection } from '../space.js';
import { small } from '../rows.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */
/** @typedef {import('../health.js').Diagnosis} Diagnosis */
/** @typedef {import('../health.js').Finding} Finding */

export const title = () => t('Overview');

/** How long the figures wait for the diagnosis before they are drawn without it. */
const patienceMs = 250;

/** How many findings of one kind are listed. */
const alikeMax = 5;

/** @param {Context} c */
export async function load(c) {
	const s = c.state;
	const monitors = c.may('monitoring');
	const { vhost } = c.query;
	refreshEvents(c, { vhost, incidents: 'true' });
	const found = (s.awaited = diagnose(vhost));
	found.then((diagnosis) => {
		if (s.awaited !== found) return;
		s.found = { vhost, diagnosis };
		c.redraw();
	});
	const figures = Promise.all([
		readAndKeep(c, overviewSource),
		monitors ? maybe('nodes') : null,
		monitors ? maybe('warren/groups') : null,
		monitors || c.user.tags.some((tag) => tag.startsWith(ofVHost)) ? maybe('warren/acceptances', { vhost }) : null,
	]).catch((e) => {
		if (e instanceof Refusal && e.status === 503) return [];
		throw e;
	});
	// Without a majority, the diagnosis arrives seconds before the other requests are refused.
	const [overview, nodes, groups, acceptances] = await Promise.race([figures, found.then((d) => (d?.anonymous ? [] : figures))]);
	await Promise.race([found, new Promise((done) => setTimeout(done, patienceMs))]);
	const kept = overview ? undefined : recall(c, overviewSource);
	return { overview, past: overview ?? kept?.data ?? {}, pastAt: kept?.at, nodes, groups, acceptances };
}

/**
 * @param {Context} c
 * @param {{overview?: Obj, past: Obj, pastAt?: number, nodes?: Obj[] | null, groups?: Obj[] | null, acceptances?: Obj[] | null}} data past is the latest overview that was read; pastAt is set if it is old
 */
export function show(c, { overview, past, pastAt, nodes, groups, acceptances }) {
	const waiting = !c.silent && (!c.state.found || c.state.found.vhost !== c.query.vhost);
	/** @type {Diagnosis | null} */
	const diagnosis = waiting || c.silent ? null : c.state.found.diagnosis;
	const all = diagnosis?.findings ?? [];
	const lead = all[0]?.template === diagnosis?.headline.template ? all[0] : undefined;
	const [, age, step] = range(c.query);
	return [
		h(
			'h1.sentence',
			{ class: colour(diagnosis?.level) },
			h('span', { class: `dot ${colour(diagnosis?.level)}`, 'aria-hidden': 'true' }),
			h('span', null, waiting ? t('Checking the cluster…') : headline(diagnosis)),
		),
		lead && h('p.todo', { key: 'todo' }, advice(lead), acceptButton(c, lead)),
		diagnosis?.tolerance && h('p.todo.tolerance', { key: 'tolerance' }, findingText(diagnosis.tolerance)),
		recentIncidents(c),
		totals(diagnosis?.anonymous ? {} : (overview ?? {})),
		!c.may('monitoring') && h('p.muted.hidden-rows', { key: 'hidden' }, [hiddenClients(c), hiddenObjects(c)].filter(Boolean).join(' ')),
		h('div.panels', { key: 'panels' }, findings(c, diagnosis, lead), topQueues(c, diagnosis)),
		acceptForm(c),
		h('div.heads', { key: 'heads' }, h('h2', null, t('Messages')), rangePicker(c)),
		pastAt && h('p.bad', { key: 'outdated' }, t('Below is the last known data, which is {time} old.', { time: duration(Date.now() - pastAt) })),
		h(
			'div.charts',
			{ key: 'charts', class: pastAt ? 'stale' : null },
			rateChart(past.message_stats ?? {}, { age, step, marks: marks(c) }),
			lengthChart(past.queue_totals ?? {}, { age, step, marks: marks(c) }),
		),
		nodes && h('section', { key: 'nodes' }, h('h2', null, t('Nodes')), nodeRows(nodes, groups ?? [])),
		spaceSection(overview?.space),
		acceptanceSection(c, acceptances),
	];
}

/** @param {Finding} f */
export function advice(f) {
	return [adviceText(f), f.command && [' ', h('code.command', null, f.command)]];
}

/** @param {Context} c @param {string | undefined} vhost */
function vhostTag(c, vhost) {
	return vhost && !c.query.vhost && c.vhosts.length > 1 && h('small.in-vhost', null, t('vhost {name}', { name: vhost }));
}

/**
 * The panel has a fixed height, so that findings do not move the charts.
 * @param {Context} c
 * @param {Diagnosis | null} diagnosis
 * @param {Finding | undefined} lead the finding that is the headline
 */
function findings(c, diagnosis, lead) {
	const others = (diagnosis?.findings ?? []).filter((f) => f !== lead);
	const rows = others.flatMap((f) => {
		const alike = others.filter((x) => x.kind === f.kind);
		const place = f.vhost ? alike.indexOf(f) : 0;
		if (place < alikeMax) return [findingRow(c, f)];
		if (place > alikeMax) return [];
		const n = exact(alike.length - alikeMax + (diagnosis?.omitted?.[f.kind] ?? 0));
		const to = f.kind === 'unroutable' ? link(['exchanges']) : link(['queues'], { sort: 'messages', reverse: 1 });
		return [h('li.more', { key: f.kind }, h('a', { href: to }, t('{n} more of this kind', { n })))];
	});
	rows.push(...(diagnosis?.accepted ?? []).map((f) => acceptedRow(c, f)));
	const none = !diagnosis ? '–' : lead ? t('No other findings.') : t('No findings.');
	return h(
		'section',
		null,
		h('h2', null, t('Findings')),
		h('div.panel-box', { tabindex: 0, role: 'group', 'aria-label': t('Findings') }, rows.length ? h('ul.looks', null, rows) : h('p.blank', null, none)),
	);
}

/** @param {Context} c @param {Finding} f */
function findingRow(c, f) {
	const linked = f.vhost || f.kind === 'incomplete' || (c.may('monitoring') && !c.state.found.diagnosis.anonymous);
	const level = { critical: t('Critical'), warning: t('Warning') }[f.level] ?? t('Notice');
	return h(
		'li',
		{ key: JSON.stringify([f.kind, f.template, f.vhost, f.object]) },
		h('span', { class: `dot ${colour(f.level)}`, role: 'img', 'aria-label': level }),
		h('span', null, linked ? h('a', { href: addressOf(f) }, findingText(f)) : findingText(f), ' ', vhostTag(c, f.vhost)),
		h('details', null, h('summary', null, t('Advice')), h('p', null, advice(f), acceptButton(c, f))),
	);
}

/** @param {Context} c @param {Finding} f */
function acceptedRow(c, f) {
	return h(
		'li.muted',
		{ key: JSON.stringify(['accepted', f.kind, f.template, f.vhost, f.object]) },
		h('span.dot', { 'aria-hidden': 'true' }),
		h('span', null, findingText(f), ' ', vhostTag(c, f.vhost), h('small.accepted', null, acceptedBy(f))),
	);
}

/** @param {Context} c @param {Diagnosis | null} diagnosis */
function topQueues(c, diagnosis) {
	const rows = (diagnosis?.queues ?? []).map((q) => [
		[h('a', { href: link(['queues', q.vhost, q.name]) }, q.name), ' ', vhostTag(c, q.vhost)],
		amount(q.messages_ready),
		amount(q.consumers),
		rate(q.in_rate),
		rate(q.out_rate),
	]);
	const none = !diagnosis || diagnosis.level === 'critical' ? '–' : hiddenObjects(c) ? t('The queues that you may see are empty and idle.') : t('All queues are empty and idle.');
	return h(
		'section.top-queues',
		null,
		h('h2', null, t('Deepest and busiest queues')),
		h('div.panel-box', null, rows.length ? small([t('Queue'), t('Ready'), t('Consumers'), t('In'), t('Out')], rows) : h('p.blank', null, none)),
	);
}

/** The key numbers. An unknown one is a dash. @param {Obj} overview */
function totals(overview) {
	const { object_totals: all = {}, queue_totals: waiting = {}, message_stats: stats = {}, partial_totals: partial } = overview;
	/** @param {string} name @param {import('../dom.js').Child} value @param {string} [view] */
	const number = (name, value, view) => h('div', null, h('dt', null, name), h('dd', null, view ? h('a', { href: link([view]) }, value) : value));
	// An idle cluster has no message_stats. They are unknown only if its connections are.
	const flow = (/** @type {string} */ name) => rate(Object.keys(stats).length === 0 && all.connections !== undefined ? 0 : stats[name]?.rate);
	return [
		h(
			'dl.totals',
			{ key: 'totals' },
			number(t('Ready'), amount(waiting.messages_ready)),
			number(t('Unacknowledged'), amount(waiting.messages_unacknowledged)),
			number(t('In'), flow('publish_details')),
			number(t('Out'), flow('deliver_get_details')),
			number(t('Queues'), amount(all.queues), 'queues'),
			number(t('Exchanges'), amount(all.exchanges), 'exchanges'),
			number(t('Connections'), amount(all.connections), 'connections'),
			number(t('Channels'), amount(all.channels), 'channels'),
			number(t('Consumers'), amount(all.consumers), 'consumers'),
		),
		partial &&
			h(
				'p.muted',
				{ key: 'partial' },
				t('{n} {n|queue is|queues are} unavailable. Ready in the others: {ready}.', { n: exact(partial.unknown_queues), ready: exact(partial.messages_ready) }),
			),
	];
}

/** One row per node. @param {Obj[]} nodes @param {Obj[]} groups */
export function nodeRows(nodes, groups) {
	const zoned = nodes.some((n) => n.zone);
	const rows = small(
		[t('Node'), ...(zoned ? [t('Zone')] : []), t('State'), t('Leader of'), t('Memory'), t('Disk'), t('Connections'), t('Lag'), t('Uptime'), t('Version')],
		nodes.map((n) => {
			const behind = lag(groups, n.name);
			return [
				h('a', { href: link(['nodes', n.name]) }, n.name),
				...(zoned ? [n.zone ?? '–'] : []),
				stateOf(n),
				n.running ? t('{n} {n|group|groups}', { n: n.groups_led ?? 0 }) : '–',
				n.running
					? gauge(
							n.mem_used,
							n.mem_limit,
							n.mem_alarm,
							t('{used} of {limit}', { used: bytes(n.mem_used), limit: bytes(n.mem_limit) }),
						)
					: '–',
				n.running ? h('span', { class: n.disk_free_alarm ? 'bad' : '' }, t('{free} free', { free: bytes(n.disk_free) })) : '–',
				n.running ? amount(n.connections) : '–',
				!n.running ? '–' : amount(behind),
				n.running ? duration(n.uptime) : '–',
				version(n),
			];
		}),
	);
	return h('div.node-rows', null, rows);
}

/** A node's version, and the highest feature level that it supports. @param {Obj} n */
const version = (n) =>
	h('span.node-version', null, n.warren_version ?? '–', n.supported_feature_level && h('small', null, t('feature level {n}', { n: n.supported_feature_level })));

/** The most entries that a node has yet to apply in any group. @param {Obj[]} groups @param {string} node */
export function lag(groups, node) {
	return groups.reduce(
		(most, g) =>
			Math.max(
				most,
				...g.replicas.filter((/** @type {Obj} */ r) => r.node === node && r.answers).map((/** @type {Obj} */ r) => r.behind),
			),
		0,
	);
}

/** @param {Obj} n */
export function stateOf(n) {
	const [level, text] = !n.running || n.unreachable
		? ['amber', n.silent_ms ? t('unreachable for {time}', { time: duration(n.silent_ms) }) : t('unreachable')]
		: n.mem_alarm || n.disk_free_alarm
			? ['red', t('publishers blocked')]
			: n.being_drained
				? ['amber', t('in maintenance')]
				: ['green', t('running')];
	return h('span.state', null, h('span', { class: `dot ${level}`, 'aria-hidden': 'true' }), text);
}

/** @param {number} used @param {number} limit @param {boolean} alarm @param {string} text */
export function gauge(used, limit, alarm, text) {
	return h(
		'span.gauge',
		{ class: alarm ? 'bad' : '' },
		h('meter', { min: 0, max: limit || 1, value: used, 'aria-label': text }),
		text,
	);
}
