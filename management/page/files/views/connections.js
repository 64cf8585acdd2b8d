// The list of client connections.

import { h } from '../dom.js';
import { at } from '../api.js';
import { link } from '../address.js';
import { bulk } from '../bulk.js';
import { amount, bytes, duration, size } from '../format.js';
import { hiddenClients, mayClose } from '../role.js';
import { list } from '../rows.js';
import { table } from '../table.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

export const title = () => t('Connections');

/** @param {Context} c */
export const load = (c) => list(c, c.query.vhost ? at`vhosts/${c.query.vhost}/connections` : 'connections');

/** The name that a client gave itself, or else its address. @param {Obj} x a connection, or the details of one */
export const clientName = (x) => x.user_provided_name || x.client_id || x.name.split(' -> ')[0];

/** @param {Obj} x */
export function client(x) {
	const p = x.client_properties ?? {};
	return [p.product, p.version].filter((v) => typeof v === 'string').join(' ');
}

/** The protocol as its standard spells it. The API has RabbitMQ's spelling, such as "MQTT 3-1-1". @param {Obj} x */
export const protocol = (x) => (x.protocol.endsWith('0-9-1') ? x.protocol : x.protocol.replace(/(?<=\d)-(?=\d)/g, '.'));

/** @param {unknown} n */
const perSecond = (n) => (typeof n === 'number' ? `${bytes(n)}/s` : '–');

/** @param {Context} c @param {Obj} data */
export function show(c, data) {
	return [
		h('h1', null, t('Connections')),
		table(c, data, {
			name: 'connections',
			key: (x) => x.name,
			empty: t('No client is connected.'),
			hidden: hiddenClients(c),
			columns: [
				{
					id: 'name',
					label: t('Client'),
					sort: 'user_provided_name',
					show: (x) => [
						h('a', { href: link(['connections', x.name]) }, clientName(x)),
						(x.user_provided_name || x.client_id) && h('small', null, `${x.peer_host}:${x.peer_port}`),
					],
				},
				{ id: 'protocol', label: t('Protocol'), sort: 'protocol', show: (x) => h('span.number', null, protocol(x)) },
				{ id: 'user', label: t('User'), phone: false, sort: 'user', show: (x) => x.user },
				{ id: 'vhost', label: t('Virtual host'), sort: 'vhost', off: c.vhosts.length < 2 || Boolean(c.query.vhost), show: (x) => x.vhost },
				{ id: 'state', label: t('State'), sort: 'state', show: (x) => state(x.state) },
				{ id: 'channels', label: t('Channels'), phone: false, number: true, sort: 'channels', show: (x) => amount(x.channels) },
				{
					id: 'recv',
					label: t('From client'),
					number: true,
					sort: 'recv_oct_details.rate',
					show: (x) => perSecond(x.recv_oct_details?.rate),
				},
				{
					id: 'send',
					label: t('To client'),
					number: true,
					sort: 'send_oct_details.rate',
					show: (x) => perSecond(x.send_oct_details?.rate),
				},
				{ id: 'node', label: t('Node'), sort: 'node', show: (x) => x.node },
				{ id: 'since', label: t('Connected for'), phone: false, sort: 'connected_at', show: (x) => h('span.number', null, duration(Date.now() - x.connected_at)) },
				{ id: 'client', label: t('Library'), off: true, sort: 'client_properties.product', show: client },
				{ id: 'tls', label: 'TLS', off: true, sort: 'ssl', show: (x) => (x.ssl ? t('yes') : t('no')) },
				{ id: 'received', label: t('Received'), off: true, number: true, sort: 'recv_oct', show: (x) => size(x.recv_oct) },
				{ id: 'sent', label: t('Sent'), off: true, number: true, sort: 'send_oct', show: (x) => size(x.send_oct) },
			],
			actions: (picked) => {
				const some = picked.filter((x) => mayClose(c, x));
				if (!some.length && !c.acts['selected close']) return picked.length > 0 && t('You are not allowed to close these connections.');
				return bulk(c, some, {
					key: 'selected close',
					label: t('Close {n|connection|{n} connections}', { n: some.length }),
					loses: t('Their unacknowledged messages will be requeued. Most clients reconnect.'),
					keyOf: (x) => x.name,
					nameOf: clientName,
					each: (x, send) => send('DELETE', at`connections/${x.name}`),
					done: t('Closed:'),
				});
			},
		}),
	];
}

/** @param {string} now */
export function state(now) {
	const waits = now === 'blocked' || now === 'blocking' || now === 'flow';
	return h(
		'span.state',
		null,
		h('span', { class: `dot ${now === 'running' ? 'green' : waits ? 'amber' : ''}`, 'aria-hidden': 'true' }),
		now === 'running' ? t('running') : waits ? t('blocked') : now,
	);
}
