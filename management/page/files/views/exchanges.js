// All exchanges, and a new one.

import { h } from '../dom.js';
import { ask, at } from '../api.js';
import { link } from '../address.js';
import { exchangeArguments } from '../arguments.js';
import { named } from '../bindings.js';
import { bulk, nameInVHost } from '../bulk.js';
import { keepingOfExchanges } from '../disposal.js';
import { argumentsOf } from '../fields.js';
import { rate } from '../format.js';
import { form, opener, usualVHost, vhostField } from '../form.js';
import { hiddenObjects } from '../role.js';
import { list } from '../rows.js';
import { table } from '../table.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

export const title = () => t('Exchanges');

/** @param {Obj} x */
const keyOf = (x) => JSON.stringify([x.vhost, x.name]);

/** A filter also finds the built-in exchanges. @param {Context} c */
const showsBuiltIn = (c) => Boolean(c.query.builtin || c.query.name);

/** @param {Context} c */
export const load = (c) =>
	list(c, c.query.vhost ? at`exchanges/${c.query.vhost}` : 'exchanges', { exclude_built_in: !showsBuiltIn(c) });

/** @param {Context} c */
const builtInSwitch = (c) =>
	h(
		'label.exchanges-built-in',
		null,
		h('input', {
			type: 'checkbox',
			name: 'builtin',
			checked: showsBuiltIn(c),
			disabled: Boolean(c.query.name),
			onchange: () => c.set({ builtin: c.query.builtin ? null : '1', page: null }),
		}),
		t('Show built-in exchanges'),
	);

/** @param {Context} c @param {Obj} data */
export function show(c, data) {
	const make = newExchange(c);
	return [
		h('div.heads', null, h('h1', null, t('Exchanges')), opener(c, make)),
		form(c, make),
		table(c, data, {
			name: 'exchanges',
			key: keyOf,
			hidden: hiddenObjects(c),
			tools: builtInSwitch(c),
			empty: showsBuiltIn(c) ? undefined : t('No exchanges have been declared. Built-in exchanges are hidden.'),
			columns: [
				{
					id: 'name',
					label: t('Name'),
					sort: 'name',
					show: (x) => [
						h('a', { href: link(['exchanges', x.vhost, named(x.name)]) }, x.name || t('(default exchange)')),
						!c.query.vhost && x.vhost !== '/' && h('small', null, x.vhost),
						!x.durable && h('span.mark', null, t('not durable')),
						x.internal && h('span.mark', null, t('internal')),
					],
				},
				{ id: 'type', label: t('Type'), sort: 'type', show: (x) => x.type },
				{ id: 'policy', label: t('Policy'), sort: 'policy', show: (x) => x.policy ?? '–' },
				{
					id: 'in',
					label: t('In'),
					number: true,
					sort: 'message_stats.publish_in_details.rate',
					show: (x) => rate(x.message_stats?.publish_in_details?.rate),
				},
				{
					id: 'out',
					label: t('Out'),
					number: true,
					sort: 'message_stats.publish_out_details.rate',
					show: (x) => rate(x.message_stats?.publish_out_details?.rate),
				},
			],
			actions: (some) =>
				bulk(c, some, {
					key: 'selected delete',
					label: t('Delete {n|exchange|{n} exchanges}', { n: some.length }),
					loses: t('Their bindings will also be deleted. Publishers to these exchanges will get an error.'),
					keeping: keepingOfExchanges(some),
					keyOf,
					nameOf: nameInVHost(c),
					each: (x, send) => send('DELETE', at`exchanges/${x.vhost}/${named(x.name)}`),
					done: t('Deleted:'),
				}),
		}),
	];
}

/** @param {Context} c @returns {import('../form.js').Form} */
function newExchange(c) {
	return {
		key: 'exchange',
		open: t('Add exchange'),
		values: { vhost: usualVHost(c), type: 'direct', durable: true },
		fields: [
			{ name: 'name', label: t('Name'), needed: true },
			...vhostField(c),
			{
				name: 'type',
				label: t('Type'),
				kind: 'choice',
				options: (c.cluster.exchange_types ?? []).map((/** @type {Obj} */ x) => [x.name, x.name]),
			},
			{ name: 'durable', label: t('Durable'), kind: 'check', help: t('Survives a restart') },
			{ name: 'auto_delete', label: t('Auto-delete'), kind: 'check', help: t('Deleted when its last binding is removed') },
			{ name: 'internal', label: t('Internal'), kind: 'check', help: t('Receives messages only from other exchanges') },
			{ name: 'arguments', label: t('Arguments'), kind: 'arguments', known: exchangeArguments() },
		],
		run: async (v) => {
			await ask('PUT', at`exchanges/${v.vhost}/${v.name}`, {
				type: v.type,
				durable: Boolean(v.durable),
				auto_delete: Boolean(v.auto_delete),
				internal: Boolean(v.internal),
				arguments: argumentsOf(v.arguments, exchangeArguments()),
			});
			return t('{name} is declared.', { name: nameInVHost(c)(v) });
		},
	};
}
