// One connection, with its channels, and its links if it uses AMQP 1.0.

import { h } from '../dom.js';
import { ask, at, get } from '../api.js';
import { link } from '../address.js';
import { chart, range, rangePicker, rates, samples } from '../chart.js';
import { amount, bytes, duration, moment, plain, size } from '../format.js';
import { form, opener } from '../form.js';
import { heading } from '../heading.js';
import { mayClose } from '../role.js';
import { small } from '../rows.js';
import { t } from '../texts.js';
import { channelTable } from './channels.js';
import { clientName, client, protocol, state } from './connections.js';
import { channelFindings } from './consumers.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

/** @param {Context} c */
export const title = (c) => c.path[0];

/** @param {Context} c */
export async function load(c) {
	const path = at`connections/${c.path[0]}`;
	const [connection, channels, findings] = await Promise.all([
		get(path, samples(c.query, 'data_rates')),
		get(`${path}/channels`),
		channelFindings(c.query.vhost),
	]);
	const sessions = connection.protocol?.endsWith('AMQP 1-0') ? await get(`${path}/sessions`) : null;
	return { connection, channels, findings, sessions };
}

/** The links of all sessions. A session is listed as the channel whose number is one higher. @param {Obj[]} sessions */
function linkTable(sessions) {
	/** @param {Obj} s @param {Obj} l @param {string} direction @param {string} address */
	const row = (s, l, direction, address) => [l.link_name, s.channel_number + 1, direction, address || '–', amount(l.credit)];
	return small(
		[t('Name'), t('Channel'), t('Direction'), t('Address'), t('Link credit')],
		sessions.flatMap((s) => [
			...s.incoming_links.map((/** @type {Obj} */ l) => row(s, l, t('from client'), l.target_address)),
			...s.outgoing_links.map((/** @type {Obj} */ l) => row(s, l, t('to client'), l.source_address)),
		]),
	);
}

/** @param {Context} c @param {Awaited<ReturnType<typeof load>>} data */
export function show(c, { connection: x, channels, findings, sessions }) {
	const [, age, step] = range(c.query);
	/** @type {import('../form.js').Form} */
	const close = {
		key: 'close',
		open: t('Close connection'),
		danger: true,
		fields: [{ name: 'reason', label: t('Reason'), help: t('The client receives this text. Its unacknowledged messages will be requeued.') }],
		run: async (v) => {
			await ask(
				'DELETE',
				at`connections/${x.name}`,
				undefined,
				v.reason ? { 'X-Reason': String.fromCharCode(...new TextEncoder().encode(v.reason)) } : {},
			);
			location.hash = link(['connections']);
		},
	};
	/** @type {[string, import('../dom.js').Child][]} */
	const facts = [
		[t('State'), state(x.state)],
		[t('User'), x.user],
		[t('Virtual host'), x.vhost],
		[t('From'), `${x.peer_host}:${x.peer_port}`],
		[t('To'), `${x.node} (${x.host}:${x.port})`],
		[t('Since'), `${moment(x.connected_at)} (${duration(Date.now() - x.connected_at)})`],
		[t('Library'), client(x) || '–'],
		[t('Protocol'), [protocol(x), x.ssl && ' + TLS', `, ${x.auth_mechanism}`]],
		[t('Heartbeat'), x.timeout ? t('every {n} s', { n: x.timeout }) : t('none')],
		[t('Frame max'), size(x.frame_max)],
		[t('Channel max'), x.channel_max],
		[t('Received'), size(x.recv_oct)],
		[t('Sent'), size(x.send_oct)],
	];
	if (x.container_id) facts.push([t('Container ID'), x.container_id]);
	if (x.client_id) facts.push([t('Client ID'), x.client_id]);
	return [
		h(
			'div.heads',
			null,
			heading('connections', t('Connections'), clientName(x)),
			mayClose(c, x) && opener(c, close),
		),
		form(c, close),
		x.recv_oct_details?.samples && [
			h('div.heads', null, h('span'), rangePicker(c)),
			h(
				'div.charts',
				null,
				chart({
					title: t('Bytes per second'),
					age,
					step,
					unit: bytes,
					lines: [
						{ name: t('from client'), points: rates(x.recv_oct_details) },
						{ name: t('to client'), points: rates(x.send_oct_details) },
					],
				}),
			),
		],
		h(
			'dl.card.facts',
			null,
			facts.map(([name, value]) => [h('dt', null, name), h('dd', null, value)]),
		),
		h('section', { key: 'channels' }, h('h2', null, t('Channels')), channelTable(c, { items: channels }, findings)),
		sessions && h('section', { key: 'links' }, h('h2', null, t('Links')), linkTable(sessions)),
		h(
			'details.more',
			{ key: 'properties' },
			h('summary', null, t('Client properties')),
			h(
				'dl.card.facts',
				null,
				Object.entries(x.client_properties ?? {}).map(([key, v]) => [h('dt', null, key), h('dd', null, plain(v))]),
			),
		),
	];
}
