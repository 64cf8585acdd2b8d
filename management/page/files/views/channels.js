// The list of channels.

import { h } from '../dom.js';
import { at } from '../api.js';
import { link } from '../address.js';
import { amount, rate } from '../format.js';
import { badge } from '../health.js';
import { hiddenClients } from '../role.js';
import { list } from '../rows.js';
import { table } from '../table.js';
import { t } from '../texts.js';
import { clientName, state } from './connections.js';
import { channelFindings } from './consumers.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */
/** @typedef {import('./consumers.js').ChannelFindings} ChannelFindings */

export const title = () => t('Channels');

/** @param {Context} c */
export async function load(c) {
	const { vhost } = c.query;
	const [page, findings] = await Promise.all([list(c, vhost ? at`vhosts/${vhost}/channels` : 'channels'), channelFindings(vhost)]);
	return { page, findings };
}

/** @param {Context} c @param {{page: Obj, findings: ChannelFindings}} data */
export const show = (c, { page, findings }) => [h('h1', null, t('Channels')), channelTable(c, page, findings)];

/** @param {Obj} x */
export const channelName = (x) => `${clientName(x.connection_details)} (${x.number})`;

/** @param {Context} c @param {Obj} data @param {ChannelFindings} findings */
export function channelTable(c, data, findings) {
	return table(c, data, {
		name: 'channels by client',
		key: (x) => x.name,
		empty: t('There are no open channels.'),
		hidden: !c.path.length && hiddenClients(c),
		columns: [
			{
				id: 'name',
				label: t('Channel'),
				sort: 'connection_details.user_provided_name',
				show: (x) => [h('a', { href: link(['channels', x.name]), title: x.name }, channelName(x)), h('small', null, x.node)],
			},
			{ id: 'user', label: t('User'), off: true, sort: 'user', show: (x) => x.user },
			{ id: 'state', label: t('State'), show: (x) => badge(findings.get(x.name)) ?? state(x.state) },
			{
				id: 'mode',
				label: t('Mode'),
				phone: false,
				show: (x) => [x.confirm && t('confirms'), x.transactional && t('transactions')].filter(Boolean).join(', ') || '–',
			},
			{ id: 'consumers', label: t('Consumers'), number: true, sort: 'consumer_count', show: (x) => amount(x.consumer_count) },
			{
				id: 'prefetch',
				label: t('Prefetch'),
				phone: false,
				number: true,
				sort: 'prefetch_count',
				show: (x) => x.prefetch_count || x.global_prefetch_count || t('no limit'),
			},
			{
				id: 'unacked',
				label: t('Unacknowledged'),
				number: true,
				sort: 'messages_unacknowledged',
				show: (x) => amount(x.messages_unacknowledged),
			},
			{
				id: 'unconfirmed',
				label: t('Unconfirmed'),
				number: true,
				sort: 'messages_unconfirmed',
				show: (x) => amount(x.messages_unconfirmed),
			},
			{
				id: 'in',
				label: t('In'),
				number: true,
				sort: 'message_stats.publish_details.rate',
				show: (x) => rate(x.message_stats?.publish_details?.rate),
			},
			{
				id: 'out',
				label: t('Out'),
				number: true,
				sort: 'message_stats.deliver_get_details.rate',
				show: (x) => rate(x.message_stats?.deliver_get_details?.rate),
			},
		],
	});
}
