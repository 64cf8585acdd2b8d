// One queue: its figures, and tabs for its messages, consumers, bindings, removals, replay, charts, settings and replicas.

import { h } from '../dom.js';
import { ask, at, get, maybe } from '../api.js';
import { action } from '../action.js';
import { here, link } from '../address.js';
import { declaredOf, inWords, valueOf } from '../arguments.js';
import { age, trend } from '../backlog.js';
import { bindingForm, bindingRows } from '../bindings.js';
import { lengthChart, range, rangePicker, rateChart, samples } from '../chart.js';
import { consumerRows } from './consumers.js';
import { loadCounts, showCounts } from '../counts.js';
import { keepingOfQueues, removal } from '../disposal.js';
import { eventTable, marks, refreshEvents } from '../events.js';
import { amount, size } from '../format.js';
import { form, opener } from '../form.js';
import { heading, inside } from '../heading.js';
import { loadMessages, showMessages } from '../messages.js';
import { changeForm, formerDeclarations, mayConfigure } from '../queuechange.js';
import { deleteQueue, deleteWarning, lifetime, perSecond, purgeQueue, purgeWarning, refreshDiagnosis, troubles } from '../queuestate.js';
import { removals } from '../removals.js';
import { keptFor, showReplay } from '../replay.js';
import { administers, toThe } from '../role.js';
import { loadScheduled, showScheduled } from '../scheduled.js';
import { isStream, loadReaders, loadStream, showReaders, showStream, streamFigures } from '../stream.js';
import { small } from '../rows.js';
import { liveTail } from '../tail.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */
/** @typedef {import('../disposal.js').Send} Send */

/** @param {Context} c */
export const title = (c) => c.path[1];

/**
 * @typedef {object} Tab
 * @property {string} id
 * @property {string} label
 * @property {(c: Context, q: Obj) => Promise<any> | null} [load]
 * @property {(c: Context, q: Obj, data: any) => import('../dom.js').Child} show
 */

/** @returns {Tab[]} */
const queueTabs = () => [
	{ id: 'messages', label: t('Messages'), load: loadMessages, show: showMessages },
	{ id: 'scheduled', label: t('Scheduled'), load: loadScheduled, show: showScheduled },
	{ id: 'counts', label: t('Count by header'), load: loadCounts, show: showCounts },
	{ id: 'tail', label: t('Live tail'), show: (c, q) => liveTail(c, 'queue', q) },
	{
		id: 'consumers',
		label: t('Consumers'),
		show: (c, q) => consumerRows(c, q.consumer_details ?? [], t('This queue has no consumers.'), c.state.diagnosis),
	},
	{ id: 'bindings', label: t('Bindings'), load: (_, q) => get(at`queues/${q.vhost}/${q.name}/bindings`), show: bindings },
	{ id: 'removals', label: t('Removals'), show: (_, q) => removals(q) },
	{ id: 'replay', label: t('Replay'), show: showReplay },
	{ id: 'charts', label: t('Charts'), show: chartsAndEvents },
	{ id: 'settings', label: t('Settings'), load: (_, q) => mayConfigure(q), show: settings },
	{ id: 'replicas', label: t('Replicas'), load: (c) => (c.may('monitoring') ? maybe('warren/groups') : null), show: replicas },
];

/** @returns {Tab[]} */
const streamTabs = () => [
	{ id: 'messages', label: t('Messages'), load: loadStream, show: showStream },
	{ id: 'readers', label: t('Readers'), load: loadReaders, show: showReaders },
	...queueTabs().filter((tab) => ['bindings', 'charts', 'settings', 'replicas'].includes(tab.id)),
];

/** @param {Obj} q */
const tabs = (q) => (isStream(q) ? streamTabs() : queueTabs().filter((tab) => tab.id !== 'replay' || keptFor(q)));

/** @param {Context} c @param {Obj} q */
const openTab = (c, q) => tabs(q).find((tab) => tab.id === c.query.tab) ?? tabs(q)[0];

/** @param {Context} c */
export async function load(c) {
	const [vhost, name] = c.path;
	refreshDiagnosis(c, vhost);
	refreshEvents(c, { vhost, queue: name });
	const queue = await get(at`queues/${vhost}/${name}`, samples(c.query, 'lengths', 'msg_rates'));
	const tab = openTab(c, queue);
	return { queue, id: tab.id, rest: await tab.load?.(c, queue) };
}

/** @param {Context} c @param {{queue: Obj, id: string, rest: any}} data */
export function show(c, { queue: q, id, rest }) {
	const open = openTab(c, q);
	/** @param {Tab} tab */
	const anchor = (tab) =>
		h(
			'a',
			{
				key: tab.id,
				href: link(here().path, { range: c.query.range, tab: tab.id === 'messages' ? null : tab.id }),
				'aria-current': tab.id === open.id ? 'page' : undefined,
			},
			tab.label,
		);
	return [
		h(
			'div.queue-head',
			null,
			h('div.heads', null, heading('queues', t('Queues'), inside(q.vhost), q.name, troubles(c, q), lifetime(q)), actions(c, q)),
			h('p.words', null, `${inWords(q).join(t('; '))}${t('.')}`),
		),
		figures(q),
		h('div.queue-strips', null, charts(c, q, true)),
		h('nav.tabs.queue-tabs', { 'aria-label': t('About this queue') }, tabs(q).map(anchor)),
		id === open.id && h('section', { key: id }, open.show(c, q, rest)),
	];
}

/** @param {Obj} q */
function figures(q) {
	/** @param {string} tag @param {string} name @param {import('../dom.js').Child} value */
	const figure = (tag, name, value) => h(tag, null, h('dt', null, name), h('dd', null, value));
	if (isStream(q))
		return h(
			'dl.queue-figures',
			null,
			streamFigures(q).map(([name, value]) => figure('div', name, value)),
		);
	const empty = h('span.muted', null, t('none'));
	return h(
		'dl.queue-figures',
		null,
		figure('div', t('Ready'), amount(q.messages_ready)),
		figure('div', t('Unacked'), amount(q.messages_unacknowledged)),
		q.messages_scheduled > 0 && figure('div', t('Scheduled'), amount(q.messages_scheduled)),
		figure('div', t('Consumers'), amount(q.consumers)),
		figure('div.roomy', t('In'), perSecond(q, 'publish')),
		figure('div.roomy', t('Out'), perSecond(q, 'deliver_get')),
		figure('div.roomy', t('Size'), size(q.message_bytes)),
		figure('div', t('Oldest message'), age(q) ?? empty),
		figure('div.queue-trend', t('Trend'), trend(q) ?? h('span.muted', null, t('empty'))),
	);
}

/** @param {Context} c @param {Obj} q */
function chartsAndEvents(c, q) {
	return [
		h('div.heads', null, h('span'), rangePicker(c)),
		charts(c, q, false),
		c.state.events && [h('h2', null, t('Events of the last 24 hours')), eventTable(c.state.events)],
	];
}

/** @param {Context} c @param {Obj} q @param {boolean} strip */
function charts(c, q, strip) {
	const [, seconds, step] = range(c.query);
	const options = { age: seconds, step, strip, marks: marks(c) };
	return h(strip ? 'div.charts.strips' : 'div.charts', null, !isStream(q) && lengthChart(q, options), rateChart(q.message_stats ?? {}, options));
}

/** @param {Context} c @param {Obj} q @param {Obj[]} all */
function bindings(c, q, all) {
	const bind = bindingForm(q.vhost, { queue: q.name });
	return [h('div.tools', null, h('span.space'), opener(c, bind)), form(c, bind), bindingRows(c, all, 'source')];
}

/** @param {Context} c @param {Obj} q */
function actions(c, q) {
	const path = at`queues/${q.vhost}/${q.name}`;
	const purge = async (/** @type {Send} */ send) => {
		await purgeQueue(q, send);
		return t('Purged');
	};
	const remove = async (/** @type {Send} */ send) => {
		await deleteQueue(q, send);
		location.hash = link(['queues']);
	};
	/** @param {string} method @param {string} done */
	const setPaused = (method, done) => async () => {
		await ask(method, `warren/${path}/pause`);
		return done;
	};
	const pause = q.paused
		? { key: 'resume', label: t('Resume queue'), run: setPaused('DELETE', t('Resumed')) }
		: {
				key: 'pause',
				label: t('Pause queue'),
				quiet: true,
				confirm: t('Consumers stay connected, but receive no messages until the queue is resumed. Publishing and expiry continue.'),
				run: setPaused('PUT', t('Paused')),
			};
	const all = [
		...(isStream(q) || q.exclusive ? [] : [pause]),
		{ key: 'purge', label: t('Purge queue'), quiet: true, ...purgeWarning([q]), run: purge },
		{ key: 'delete', label: isStream(q) ? t('Delete stream') : t('Delete queue'), quiet: true, ...deleteWarning([q]), run: remove },
	].filter((d) => d.key !== 'purge' || !isStream(q));
	const button = (/** @type {any} */ d) => (d.loses ? removal(c, keepingOfQueues([q]), d) : action(c, d));
	// A confirmation replaces its button. Disabled copies keep the buttons in their places meanwhile.
	const asking = all.find((d) => c.acts[d.key]?.stage === 'ask');
	return h(
		'div.buttons.queue-actions',
		null,
		h('a', { href: link(['map', q.vhost], { queue: q.name }) }, t('Show on map')),
		asking
			? [all.map((d) => h('button.quiet', { type: 'button', disabled: true }, d.label)), button(asking)]
			: all.map(button),
	);
}

/** Each setting with its effective value and its source. @param {Context} c @param {Obj} q @param {boolean} mayChange */
function settings(c, q, mayChange) {
	const declared = declaredOf(q);
	const policies = q.effective_policy_definition ?? {};
	const from = [
		q.policy && t('policy {name}', { name: q.policy }),
		q.operator_policy && t('operator policy {name}', { name: q.operator_policy }),
	]
		.filter(Boolean)
		.join(t(' and '));
	const keys = [...new Set([...Object.keys(declared), ...Object.keys(policies)])].sort();
	/** @type {import('../dom.js').Child[][]} */
	const rows = keys.map((key) => {
		const counts = key in policies ? policies[key] : declared[key];
		const both = key in policies && key in declared;
		const where = !(key in policies)
			? t('declared')
			: !both
				? from
				: counts === declared[key]
					? t('declared; also set by {from}', { from })
					: t('{from}; declared as {value}', { from, value: valueOf(key, declared[key]) });
		return [key, valueOf(key, counts), where];
	});
	const yes = (/** @type {boolean} */ v) => (v ? t('yes') : t('no'));
	return [
		formerDeclarations(c, q, mayChange),
		changeForm(c, q, mayChange),
		small(
			[t('Setting'), t('Value'), t('Source')],
			[
				[t('durable'), yes(q.durable), t('declared')],
				[t('auto-delete'), yes(q.auto_delete), t('declared')],
				[t('exclusive'), yes(q.exclusive), t('declared')],
				...rows,
			],
		),
		(c.may('policymaker') || administers(c, q.vhost)) &&
			h(
				'p.muted',
				null,
				t('To change a setting of many queues, or without a new declaration, use a policy:'),
				' ',
				h('a', { href: link(['policies'], { open: 'policy', vhost: c.vhosts.length > 1 ? q.vhost : null }) }, t('Add policy')),
			),
	];
}

/** @param {Context} c @param {Obj} q @param {Obj[] | null} groups */
function replicas(c, q, groups) {
	if (!q.durable)
		return h(
			'p.muted',
			null,
			t('This queue exists only in the memory of {node}, and is lost if that node stops.', { node: q.leader || t('a node') }),
		);
	const group = groups?.find((g) => g.id === q.group);
	return small(
		[t('Node'), t('Role'), t('State'), t('Lag')],
		(q.members ?? []).map((/** @type {string} */ node) => {
			const r = group?.replicas.find((/** @type {Obj} */ x) => x.node === node);
			const up = q.online?.includes(node);
			return [
				toThe(c, 'nodes', node),
				node === q.leader ? t('leader') : t('follower'),
				h(
					'span.state',
					null,
					h('span', { class: `dot ${up ? (r?.damaged ? 'red' : 'green') : 'amber'}`, 'aria-hidden': 'true' }),
					!up ? t('unreachable') : r?.damaged ? t('damaged') : r?.rebuilding ? t('rebuilding') : t('running'),
				),
				amount(r?.answers ? (r.behind ?? 0) : undefined),
			];
		}),
	);
}
