// The list of virtual hosts.

import { h } from '../dom.js';
import { ask, at } from '../api.js';
import { link } from '../address.js';
import { amount, rate } from '../format.js';
import { form, opener } from '../form.js';
import { list } from '../rows.js';
import { table } from '../table.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

export const title = () => t('Virtual hosts');

/** What queues are that are declared without a type. @returns {import('../fields.js').Field} */
export const typeField = () => ({
	name: 'default_queue_type',
	label: t('Default queue type'),
	kind: 'choice',
	options: [
		['classic', 'classic'],
		['quorum', 'quorum'],
		['stream', 'stream'],
	],
});

/** @param {Context} c */
export const load = (c) => list(c, 'vhosts');

/** @param {Context} c @param {Obj} data */
export function show(c, data) {
	/** @type {import('../form.js').Form} */
	const make = {
		key: 'vhost',
		open: t('Add virtual host'),
		values: { default_queue_type: 'classic' },
		fields: [
			{ name: 'name', label: t('Name'), needed: true },
			{ name: 'description', label: t('Description') },
			{ name: 'tags', label: t('Tags'), help: t('Comma-separated') },
			typeField(),
			{ name: 'grant', label: t('Give me all permissions in it'), kind: 'check', help: t('You need them to add queues or to read messages. You can also set them later.') },
		],
		run: async (v) => {
			await ask('PUT', at`vhosts/${v.name}`, {
				description: v.description ?? '',
				tags: v.tags ?? '',
				default_queue_type: v.default_queue_type,
				grant_creator: Boolean(v.grant),
			});
			return t('Added {name}.', { name: v.name });
		},
	};
	return [
		h('div.heads', null, h('h1', null, t('Virtual hosts')), c.may('administrator') && opener(c, make)),
		form(c, make),
		table(c, data, {
			name: 'vhosts',
			key: (x) => x.name,
			hidden: !c.may('monitoring') && t('You see only the virtual hosts in which you have permissions.'),
			columns: [
				{
					id: 'name',
					label: t('Name'),
					sort: 'name',
					show: (x) => [
						h('a', { href: link(['vhosts', x.name]) }, x.name),
						x.protected_from_deletion && h('span.mark', null, t('protected')),
					],
				},
				{ id: 'description', label: t('Description'), sort: 'description', show: (x) => x.description || '–' },
				{ id: 'tags', label: t('Tags'), off: true, show: (x) => x.tags.join(', ') || '–' },
				{ id: 'type', label: t('Default queue type'), off: true, show: (x) => x.default_queue_type },
				{ id: 'messages', label: t('Messages'), number: true, sort: 'messages', show: (x) => amount(x.messages) },
				{
					id: 'in',
					label: t('In'),
					number: true,
					sort: 'message_stats.publish_details.rate',
					show: (x) => rate(x.message_stats?.publish_details?.rate ?? (x.partial_totals ? undefined : 0)),
				},
				{
					id: 'out',
					label: t('Out'),
					number: true,
					sort: 'message_stats.deliver_get_details.rate',
					show: (x) => rate(x.message_stats?.deliver_get_details?.rate ?? (x.partial_totals ? undefined : 0)),
				},
				{ id: 'look', label: '', show: (x) => !x.out_of_reach && h('a', { href: link(['queues'], { vhost: x.name }) }, t('Queues')) },
			],
		}),
	];
}
