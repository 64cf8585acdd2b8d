// Consumers: the list of all, and the rows on a queue's or a channel's view.

import { h } from '../dom.js';
import { at, get } from '../api.js';
import { link } from '../address.js';
import { amount, rate } from '../format.js';
import { badge, diagnose, findingOf } from '../health.js';
import { hiddenClients, hiddenObjects, watches } from '../role.js';
import { list, small } from '../rows.js';
import { table } from '../table.js';
import { t } from '../texts.js';
import { clientName } from './connections.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */
/** @typedef {import('../health.js').Diagnosis | null} Diagnosis */

export const title = () => t('Consumers');

/** @param {Context} c */
export async function load(c) {
	const { vhost } = c.query;
	const [page, diagnosis] = await Promise.all([list(c, vhost ? at`consumers/${vhost}` : 'consumers'), diagnose(vhost)]);
	return { page, diagnosis };
}

/** @param {Context} c @param {{page: Obj, diagnosis: Diagnosis}} data */
export const show = (c, { page, diagnosis }) => [
	h('h1', null, t('Consumers')),
	table(c, page, {
		name: 'consumers by client',
		key: (x) => `${x.channel_details.name} ${x.consumer_tag}`,
		empty: t('There are no consumers.'),
		hidden: hiddenClients(c) || (!c.may('monitoring') && hiddenObjects(c)),
		columns: columns(c, diagnosis),
	}),
];

/**
 * The consumers of the queue or the channel that the view shows.
 * @param {Context} c
 * @param {Obj[]} all
 * @param {string} none the text for an empty list
 * @param {Diagnosis} [diagnosis]
 */
export function consumerRows(c, all, none, diagnosis = null) {
	const known = c.path.length === 1 ? 'client' : 'queue'; // a channel's path has one name, a queue's has two
	const shown = columns(c, diagnosis).filter((x) => x.id !== known);
	return small(
		shown.map((x) => x.label),
		all.map((row) => shown.map((x) => x.show(row))),
		none,
	);
}

/** @param {Context} c @param {Diagnosis} diagnosis @returns {import('../table.js').Column[]} */
const columns = (c, diagnosis) => [
	{ id: 'client', label: t('Client'), sort: 'channel_details.user_provided_name', show: (x) => client(c, x) },
	{ id: 'queue', label: t('Queue'), sort: 'queue.name', show: (x) => queue(c, x.queue, diagnosis) },
	{ id: 'state', label: t('State'), sort: 'active', show: (x) => state(x, diagnosis) },
	{
		id: 'unacked',
		label: t('Unacknowledged'),
		number: true,
		sort: 'messages_unacknowledged',
		show: (x) => amount(x.ack_required ? x.messages_unacknowledged : undefined),
	},
	{
		id: 'prefetch',
		label: t('Prefetch'),
		number: true,
		phone: false,
		sort: 'prefetch_count',
		show: (x) => x.prefetch_count || t('no limit'),
	},
	{
		id: 'rate',
		label: t('Channel rate'),
		number: true,
		sort: 'channel_details.deliver_rate',
		show: (x) => rate(x.channel_details.deliver_rate),
	},
	{ id: 'ack', label: t('Ack'), phone: false, sort: 'ack_required', show: (x) => (x.ack_required ? t('manual') : t('automatic')) },
	{ id: 'tag', label: t('Tag'), off: true, sort: 'consumer_tag', show: (x) => x.consumer_tag },
];

/** @param {Context} c @param {Obj} x */
function client(c, { queue: { vhost }, channel_details: channel }) {
	const name = clientName(channel);
	return [
		watches(c, channel.user, vhost) ? h('a', { href: link(['channels', channel.name]), title: channel.name }, name) : name,
		h('small', null, channel.node),
	];
}

/** @param {Context} c @param {Obj} q @param {Diagnosis} diagnosis */
const queue = (c, q, diagnosis) => [
	q.out_of_reach ? q.name : h('a', { href: link(['queues', q.vhost, q.name]) }, q.name),
	!c.query.vhost && q.vhost !== '/' && h('span.mark', null, q.vhost),
	findingOf(diagnosis, q.vhost, q.name)?.kind === 'falling_behind' && h('span.mark.warn', null, t('falling behind')),
];

/** The finding that names a consumer. Its queue's other consumers may be healthy. @param {Obj} x @param {Diagnosis} diagnosis */
const causedBy = (x, diagnosis) =>
	diagnosis?.findings.find(
		(f) => f.vhost === x.queue.vhost && f.object === x.queue.name && f.values.connection === x.channel_details.connection_name && f.values.consumer_tag === x.consumer_tag,
	);

/** @typedef {Map<string, import('../health.js').Finding>} ChannelFindings by the channel's name */

/** Finds the channels whose consumer a finding names. It lists the consumers only if there is one. @param {string} [vhost] */
export async function channelFindings(vhost) {
	/** @type {ChannelFindings} */
	const found = new Map();
	const diagnosis = await diagnose(vhost);
	if (!diagnosis?.findings.some((f) => f.values.consumer_tag)) return found;
	const fields = 'queue,consumer_tag,channel_details.name,channel_details.connection_name';
	for (const x of await get(vhost ? at`consumers/${vhost}` : 'consumers', { columns: fields, disable_stats: true })) {
		const finding = causedBy(x, diagnosis);
		if (finding) found.set(x.channel_details.name, finding);
	}
	return found;
}

/** @param {Obj} x @param {Diagnosis} diagnosis */
function state(x, diagnosis) {
	const finding = causedBy(x, diagnosis);
	if (finding) return badge(finding);
	return h(
		'span.state',
		null,
		h('span', { class: `dot ${x.active ? 'green' : ''}`, 'aria-hidden': 'true' }),
		x.active ? t('active') : t('standby'),
	);
}
