// Who consumes what.

import { h } from '../dom.js';
import { at } from '../api.js';
import { link } from '../address.js';
import { watches } from '../role.js';
import { list, small, table } from '../table.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

export const title = () => t('Consumers');

/** @param {Context} c */
export const load = (c) => list(c, c.query.vhost ? at`consumers/${c.query.vhost}` : 'consumers');

/** @param {Obj} x */
const queue = ({ queue: q }) => (q.out_of_reach ? q.name : h('a', { href: link(['queues', q.vhost, q.name]) }, q.name));
/** @param {Context} c @param {Obj} x */
const channel = (c, { queue: { vhost }, channel_details: { name, user } }) =>
	watches(c, user, vhost) ? h('a', { href: link(['channels', name]) }, name) : name;
/** @param {Obj} x */
const mode = (x) => (x.ack_required ? t('acknowledges') : t('takes without acknowledging'));
/** @param {Obj} x */
const active = (x) =>
	h(
		'span.state',
		null,
		h('span', { class: `dot ${x.active ? 'green' : ''}`, 'aria-hidden': 'true' }),
		x.active ? t('active') : t('stands by'),
	);

/** @param {Context} c @param {Obj} data */
export function show(c, data) {
	return [
		h('h1', null, t('Consumers')),
		table(c, data, {
			name: 'consumers',
			key: (x) => `${x.channel_details.name} ${x.consumer_tag}`,
			empty: t('Nobody consumes.'),
			columns: [
				{ id: 'tag', label: t('Tag'), sort: 'consumer_tag', show: (x) => x.consumer_tag },
				{ id: 'queue', label: t('Queue'), sort: 'queue.name', show: queue },
				{ id: 'channel', label: t('Channel'), sort: 'channel_details.name', show: (x) => channel(c, x) },
				{ id: 'mode', label: t('Mode'), sort: 'ack_required', show: mode },
				{ id: 'active', label: t('State'), sort: 'active', show: active },
				{
					id: 'prefetch',
					label: t('Prefetch'),
					number: true,
					sort: 'prefetch_count',
					show: (x) => x.prefetch_count || t('no limit'),
				},
			],
		}),
	];
}

/** Consumers of one queue or channel. @param {Context} c @param {Obj[]} all @param {string} none */
export function consumerRows(c, all, none) {
	const one = c.path.length === 1; // of a channel: the queue says more
	return small(
		[t('Tag'), one ? t('Queue') : t('Channel'), t('Mode'), t('State'), t('Prefetch')],
		all.map((x) => [x.consumer_tag, one ? queue(x) : channel(c, x), mode(x), active(x), x.prefetch_count || t('no limit')]),
		none,
	);
}
