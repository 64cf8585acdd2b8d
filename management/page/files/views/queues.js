// The list of queues, and the form that adds one.

import { h } from '../dom.js';
import { ask, at } from '../api.js';
import { link } from '../address.js';
import { declaredOf, queueArguments, valueOf } from '../arguments.js';
import { age, trend } from '../backlog.js';
import { bulk, nameInVHost } from '../bulk.js';
import { depths, spark } from '../chart.js';
import { keepingOfQueues } from '../disposal.js';
import { examples } from '../examples.js';
import { argumentsOf } from '../fields.js';
import { amount, size } from '../format.js';
import { form, opener, usualVHost, vhostField } from '../form.js';
import { readOrRecall } from '../lastknown.js';
import { deleteQueue, deleteWarning, lifetime, perSecond, purgeQueue, purgeWarning, refreshDiagnosis, troubles } from '../queuestate.js';
import { hiddenObjects } from '../role.js';
import { queuesSource } from '../sources.js';
import { isStream, streamAge } from '../stream.js';
import { table } from '../table.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */
/** @typedef {import('../table.js').Column} Column */

export const title = () => t('Queues');

/** @param {Context} c */
export function load(c) {
	refreshDiagnosis(c, c.query.vhost);
	return readOrRecall(c, queuesSource);
}

/** @param {Context} c @returns {Column[]} */
function columns(c) {
	/** @param {string} id @param {string} label @param {string} field @returns {Column} */
	const count = (id, label, field) => ({ id, label, number: true, sort: field, show: (q) => amount(q[field]) });
	/** @param {string} id @param {string} label @param {string} key @returns {Column} */
	const rate = (id, label, key) => ({
		id,
		label,
		number: true,
		phone: false,
		sort: `message_stats.${key}_details.rate`,
		show: (q) => perSecond(q, key),
	});
	/** @param {Obj} q */
	const name = (q) =>
		h(
			'span.queue-name',
			null,
			h('a', { href: link(['queues', q.vhost, q.name]) }, q.name),
			!c.query.vhost && c.vhosts.length > 1 && h('small', null, t('vhost {name}', { name: q.vhost })),
			troubles(c, q),
		);
	return [
		{ id: 'name', label: t('Name'), sort: 'name', show: name },
		count('ready', t('Ready'), 'messages_ready'),
		count('unacked', t('Unacked'), 'messages_unacknowledged'),
		{ ...count('scheduled', t('Scheduled'), 'messages_scheduled'), off: true },
		{ id: 'age', label: t('Oldest'), number: true, sort: 'oldest_message_age', show: (q) => (isStream(q) ? streamAge(q) : age(q)) },
		{ id: 'trend', label: t('Trend'), number: true, sort: 'backlog_rate', show: (q) => (isStream(q) ? null : trend(q)) },
		{ id: 'spark', label: t('10 min'), phone: false, show: (q) => spark(depths(q.messages_details)) },
		rate('in', t('In'), 'publish'),
		rate('out', t('Out'), 'deliver_get'),
		{ ...rate('ack', t('Acknowledged'), 'ack'), off: true },
		count('consumers', t('Consumers'), 'consumers'),
		{ id: 'features', label: t('Features'), phone: false, show: features },
		{ id: 'leader', label: t('Leader'), off: true, sort: 'leader', show: (q) => q.leader || h('span.bad', null, t('none')) },
		{ id: 'policy', label: t('Policy'), off: true, sort: 'policy', show: (q) => q.policy },
		{ id: 'type', label: t('Type'), off: true, sort: 'type', show: (q) => q.type },
		{ ...count('total', t('Total'), 'messages'), off: true },
		{ id: 'size', label: t('Size'), number: true, off: true, sort: 'message_bytes', show: (q) => size(q.message_bytes) },
	];
}

/** The policy, and the settings that remove or delay messages. @param {Obj} q */
function features(q) {
	/** @type {Obj} */
	const all = { ...declaredOf(q), ...q.effective_policy_definition };
	/** @param {string} label @param {string[]} keys */
	const mark = (label, ...keys) => {
		const set = keys.filter((key) => all[key] !== undefined);
		return set.length > 0 && h('span.mark', { title: set.map((key) => `${key}: ${valueOf(key, all[key])}`).join('\n') }, label);
	};
	return h(
		'span.queue-features',
		null,
		isStream(q) && h('span.mark', null, t('stream')),
		lifetime(q),
		q.policy && h('span.mark.queue-policy', { title: t('policy {name}', { name: q.policy }) }, q.policy),
		Boolean(all['group-header']) && mark(t('ordered by key'), 'group-header'),
		mark('TTL', 'message-ttl', 'expires'),
		mark(t('limit'), 'max-length', 'max-length-bytes'),
		mark(t('rate limit'), 'max-delivery-rate'),
		mark('DLX', 'dead-letter-exchange', 'dead-letter-routing-key'),
	);
}

/** @param {Context} c */
function filters(c) {
	const choices = [
		['', t('All')],
		['messages', t('Has messages')],
		['no_consumers', t('No consumer')],
		['paused', t('Paused')],
		['dead_letters', t('Dead letters')],
	];
	return h(
		'span.choice',
		{ role: 'group', 'aria-label': t('Filter by state') },
		choices.map(([only, label]) =>
			h(
				'button',
				{ type: 'button', 'aria-pressed': String((c.query.only ?? '') === only), onclick: () => c.set({ only, page: null }) },
				label,
			),
		),
	);
}

/** @param {Context} c @param {Obj} data */
export function show(c, data) {
	const make = newQueue(c);
	const all = table(c, data, {
		name: 'queues',
		columns: columns(c),
		key: keyOf,
		hidden: hiddenObjects(c),
		tools: filters(c),
		empty: c.query.only
			? t('No queue matches this filter.')
			: [
					h('p', null, t('There are no queues yet. Add one here, or declare one from a client:')),
					examples(c, { queue: 'hello', vhost: usualVHost(c), declare: true }),
				],
		actions: (some) => actions(c, some),
	});
	return [h('div.heads', null, h('h1', null, t('Queues')), opener(c, make)), form(c, make), h('div.queue-list', null, all)];
}

/** @param {Obj} q */
const keyOf = (q) => JSON.stringify([q.vhost, q.name]);

/** @param {Context} c @param {Obj[]} some the selected queues */
function actions(c, some) {
	const n = some.length;
	const common = { keeping: keepingOfQueues(some), keyOf, nameOf: nameInVHost(c) };
	return [
		bulk(c, some, { ...common, key: 'selected purge', label: t('Purge {n|queue|{n} queues}', { n }), ...purgeWarning(some), each: purgeQueue, done: t('Purged:') }),
		bulk(c, some, { ...common, key: 'selected delete', label: t('Delete {n|queue|{n} queues}', { n }), ...deleteWarning(some), each: deleteQueue, done: t('Deleted:') }),
	];
}

/** @param {Context} c @returns {import('../form.js').Form} */
function newQueue(c) {
	return {
		key: 'queue',
		open: t('Add queue'),
		values: { vhost: usualVHost(c), durable: true },
		fields: [
			{ name: 'name', label: t('Name'), needed: true },
			...vhostField(c),
			{
				name: 'stream',
				label: t('Stream'),
				kind: 'check',
				help: t('A stream keeps its messages after they are read, until x-max-age or x-max-length-bytes removes them.'),
			},
			{
				name: 'durable',
				when: (v) => !v.stream,
				label: t('Durable'),
				kind: 'check',
				help: t('A durable queue is replicated and survives restarts. Other queues exist only in the memory of one node.'),
			},
			{ name: 'auto_delete', label: t('Auto-delete when the last consumer leaves'), kind: 'check', when: (v) => !v.stream },
			{ name: 'arguments', label: t('Arguments'), kind: 'arguments', known: queueArguments() },
		],
		run: async (v) => {
			await ask('PUT', at`queues/${v.vhost}/${v.name}`, {
				durable: Boolean(v.durable || v.stream),
				auto_delete: Boolean(v.auto_delete && !v.stream),
				arguments: { ...argumentsOf(v.arguments, queueArguments()), ...(v.stream ? { 'x-queue-type': 'stream' } : {}) },
			});
			return t('Queue {name} was added.', { name: nameInVHost(c)(v) });
		},
	};
}
