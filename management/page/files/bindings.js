// Bindings, as queues and exchanges show them.

import { h } from './dom.js';
import { ask, at, get } from './api.js';
import { action } from './action.js';
import { link } from './address.js';
import { differingKeys } from './draft.js';
import { argumentsOf, rowsOf } from './fields.js';
import { editButton, form } from './form.js';
import { why } from './refusal.js';
import { small } from './rows.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

/** The path of an exchange has a name for the one that has none. @param {string} name */
export const named = (name) => name || 'amq.default';

/** @param {string} vhost @param {string} name @param {string} kind */
const end = (vhost, name, kind) =>
	kind === 'queue'
		? h('a', { href: link(['queues', vhost, name]) }, name)
		: h('a', { href: link(['exchanges', vhost, named(name)]) }, name || t('(default exchange)'));

/** The path of the bindings between the ends of one. @param {Obj} b */
const endsPath = (b) => at`bindings/${b.vhost}/e/${named(b.source)}/${b.destination_type === 'queue' ? 'q' : 'e'}/${b.destination}`;

/** @param {Obj} b */
const pathOf = (b) => endsPath(b) + at`/${b.properties_key}`;

/** @param {Context} c @param {Obj[]} all @param {'source' | 'destination'} other the end to show */
export const bindingRows = (c, all, other) => [bindingTable(c, all, other), all.map((b) => form(c, editForm(b)))];

/** @param {Context} c @param {Obj} b */
const unbinding = (c, b) =>
	action(c, {
		key: `unbind ${pathOf(b)}`,
		label: t('Unbind'),
		quiet: true,
		loses: t('This binding will stop routing messages.'),
		run: () => ask('DELETE', pathOf(b)),
	});

/** @param {Context} c @param {Obj[]} all @param {'source' | 'destination'} other */
function bindingTable(c, all, other) {
	return small(
		[other === 'source' ? t('From') : t('To'), t('Routing key'), t('Arguments'), ''],
		all.map((b) => [
			other === 'source'
				? end(b.vhost, b.source, 'exchange')
				: [
						end(b.vhost, b.destination, b.destination_type),
						h('small', null, b.destination_type === 'queue' ? t('queue') : t('exchange')),
					],
			h('code', null, b.routing_key),
			Object.keys(b.arguments).length > 0 &&
				h(
					'code',
					null,
					Object.entries(b.arguments)
						.map(([k, v]) => `${k}: ${JSON.stringify(v)}`)
						.join(', '),
				),
			b.source === '' ? h('span.muted', null, t('default binding')) : h('span.buttons', null, editButton(c, `edit ${pathOf(b)}`), unbinding(c, b)),
		]),
		t('There are no bindings.'),
	);
}

/**
 * A new binding to a queue, or from an exchange.
 * @param {string} vhost
 * @param {{queue?: string, exchange?: string}} ends the one that is known
 * @returns {import('./form.js').Form}
 */
export function bindingForm(vhost, { queue, exchange }) {
	return {
		key: 'bind',
		open: t('Add binding'),
		values: { kind: 'queue' },
		fields: [
			queue !== undefined
				? { name: 'source', label: t('From exchange'), needed: true }
				: { name: 'destination', label: t('To'), needed: true },
			...(queue === undefined
				? [
						/** @type {import('./fields.js').Field} */ ({
							name: 'kind',
							label: t('Destination type'),
							kind: 'choice',
							options: [
								['queue', t('queue')],
								['exchange', t('exchange')],
							],
						}),
					]
				: []),
			...matchFields(),
		],
		run: async (v) => {
			const destination = queue ?? v.destination;
			await bind({ vhost, source: exchange ?? v.source, destination, destination_type: v.kind }, v);
			return t('Added a binding to {to}.', { to: destination });
		},
	};
}

/** @returns {import('./fields.js').Field[]} */
const matchFields = () => [
	{ name: 'key', label: t('Routing key'), help: t('On a topic exchange, * matches one word and # matches zero or more.') },
	{ name: 'arguments', label: t('Arguments'), kind: 'arguments', known: [['x-match', 'string', t('For headers exchanges: all or any')]] },
];

/** @param {Obj} ends @param {Obj} v the values of a form */
async function bind(ends, v) {
	const wanted = { routing_key: v.key ?? '', arguments: argumentsOf(v.arguments) };
	const isWanted = (/** @type {Obj} */ b) => b.routing_key === wanted.routing_key && !differingKeys(rowsOf(b.arguments), rowsOf(wanted.arguments)).length;
	if ((await get(endsPath(ends))).some(isWanted)) throw new Error(t('This binding already exists.'));
	await ask('POST', endsPath(ends), wanted);
}

/** @param {Obj} b */
const valuesOf = (b) => ({ key: b.routing_key, arguments: rowsOf(b.arguments) });

/** A binding cannot change. The new one comes first, so that no message finds neither. @param {Obj} b @returns {import('./form.js').Form} */
const editForm = (b) => ({
	key: `edit ${pathOf(b)}`,
	open: t('Replace binding'),
	silent: true,
	values: valuesOf(b),
	fields: matchFields(),
	reread: async () => ({ values: valuesOf(await get(pathOf(b))), condition: {} }),
	run: async (v) => {
		await bind(b, v);
		await ask('DELETE', pathOf(b)).catch((e) => Promise.reject(new Error(t('The new binding exists, but the old one may too: {reason}', { reason: why(e) }))));
	},
});
