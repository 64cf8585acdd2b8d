// Links: shovels, federation links and the links of a migration.

import { h } from '../dom.js';
import { ask, at, maybe } from '../api.js';
import { action } from '../action.js';
import { form, opener, usualVHost, vhostField } from '../form.js';
import { amount, duration, exact, moment, rate } from '../format.js';
import { administered, administers, toThe } from '../role.js';
import { list, table } from '../table.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

export const title = () => t('Links');

/** A shorter interval between two loads gives no new rate. */
const rateAfterMs = 1000;

/** Reads the links, and derives their rates from the previous load. @param {Context} c */
export async function load(c) {
	const data = await list(c, c.query.vhost ? at`warren/links/${c.query.vhost}` : 'warren/links');
	const [before, now] = [c.state.samples, Date.now()];
	c.state.samples = new Map();
	for (const x of data.items) {
		const last = before?.get(x.id);
		let sample = { node: x.node, forwarded: x.forwarded, at: now, rate: /** @type {number | undefined} */ (undefined) };
		// The count begins at 0 on each node.
		if (last?.node === x.node && x.forwarded >= last.forwarded) {
			if (now - last.at < rateAfterMs) sample = last;
			else sample.rate = ((x.forwarded - last.forwarded) * 1000) / (now - last.at);
		}
		if (x.since) c.state.samples.set(x.id, sample); // otherwise no node has reported its count
		x.rate = x.since && sample.rate;
	}
	return data;
}

/** @param {Context} c @param {Obj} data */
export function show(c, data) {
	const own = c.may('policymaker') ? c.vhosts : administered(c);
	const add = shovelForm({ ...c, vhosts: own });
	return [
		h('div.heads', null, h('h1', null, t('Links')), own.length > 0 && opener(c, add)),
		h('p.words', null, t('Shovels, federation and migration move messages between queues, exchanges and clusters.')),
		form(c, add),
		h(
			'div.link-list',
			null,
			table(c, data, {
				name: 'links',
				key: (x) => x.id,
				empty: t('There are no links.'),
				columns: [
					{ id: 'name', label: t('Name'), sort: 'name', show: (x) => [x.name, h('small', null, kindOf(x), c.vhosts.length > 1 && ` · ${x.vhost}`)] },
					{ id: 'state', label: t('State'), sort: 'state', show: state },
					{ id: 'ends', label: t('From and to'), show: ends },
					{ id: 'backlog', label: t('Backlog'), number: true, show: (x) => amount(x.backlog) },
					{ id: 'pending', label: t('Unconfirmed'), number: true, show: pending },
					{ id: 'rate', label: t('Rate'), number: true, show: (x) => rate(x.rate) },
					{ id: 'forwarded', label: t('Forwarded'), number: true, off: true, show: (x) => amount(x.forwarded) },
					{ id: 'doubt', label: t('Possible duplicates'), number: true, off: true, show: (x) => amount(x.in_doubt) },
					{ id: 'node', label: t('Node'), sort: 'node', show: (x) => (x.node ? toThe(c, 'nodes', x.node) : '–') },
					{ id: 'actions', label: '', show: (x) => actions(c, x) },
				],
			}),
		),
	];
}

/** @param {Obj} x */
function kindOf(x) {
	if (x.kind === 'shovel') return t('shovel');
	return x.kind === 'migration' ? t('migration') : t('federation from {upstream}', { upstream: x.upstream });
}

/** The state, with the reason for it or else the last error. @param {Obj} x */
function state(x) {
	/** @type {Record<string, string[]>} */
	const states = { running: ['green', t('running')], starting: ['amber', t('starting')], terminated: ['red', t('terminated')] };
	const [colour, label] = x.state === 'running' && x.blocked ? ['amber', t('blocked')] : (states[x.state] ?? ['', t('unknown')]);
	const reason = x.reason || x.blocked;
	return [
		h('span.state', { title: x.since && moment(x.since) }, h('span', { class: `dot ${colour}`, 'aria-hidden': 'true' }), label),
		reason
			? h('small.long', { class: x.state === 'terminated' ? 'bad' : 'warn' }, reason)
			: x.last_error && h('small.long', null, t('Last error at {time}: {error}', { time: moment(x.last_error_at), error: x.last_error })),
	];
}

/** @param {Obj} x */
function ends(x) {
	const f = x.fields;
	/** @param {string | undefined} name @param {string} [uri] */
	const end = (name, uri) => h('li', null, name, name && ' ', h('small', null, uri ?? t('this cluster')));
	let both;
	if (x.kind === 'shovel') both = [end(f.src_queue ?? f.src_exchange ?? f.src_address, f.src_uri), end(f.dest_queue ?? f.dest_exchange ?? f.dest_address, f.dest_uri)];
	else if (x.kind === 'migration') both = [end(f.queue, f.uri), end(f.queue)];
	else both = [end(f.upstream_queue ?? f.upstream_exchange, f.uri), end(x.name)];
	return h('ul.plain.link-ends', null, x.kind === 'migration' && f.side === 'rabbitmq' ? both.reverse() : both);
}

/** @param {Obj} x */
function pending(x) {
	if (!x.since) return amount(undefined);
	if (!(x.oldest_pending_age >= 1)) return amount(x.pending);
	return [h('span.number', null, exact(x.pending)), h('small', null, t('oldest {age}', { age: duration(x.oldest_pending_age * 1000) }))];
}

/** @param {Context} c @param {Obj} x */
function actions(c, x) {
	if (!(x.kind === 'migration' ? c.may('administrator') : c.may('policymaker') || administers(c, x.vhost))) return null;
	return h(
		'span.buttons',
		null,
		action(c, {
			key: `restart ${x.id}`,
			label: t('Restart'),
			quiet: true,
			run: async () => {
				await ask('POST', at`warren/links/${x.vhost}/${x.id}/restart`);
			},
		}),
		x.kind === 'shovel' &&
			action(c, {
				key: `delete ${x.id}`,
				label: t('Delete'),
				quiet: true,
				loses: x.fields.src_exchange ? t('The shovel will stop, and its backlog will be lost.') : t('The shovel will stop. Its source queue stays.'),
				run: async () => {
					await ask('DELETE', at`shovels/vhost/${x.vhost}/${x.name}`);
				},
			}),
	);
}

/** @param {Context} c @returns {import('../form.js').Form} */
function shovelForm(c) {
	return {
		key: 'shovel',
		open: t('Add shovel'),
		submit: t('Save shovel'),
		values: { vhost: usualVHost(c), 'src-protocol': 'amqp091', 'dest-protocol': 'amqp091' },
		fields: [
			{ name: 'name', label: t('Name'), needed: true },
			...vhostField(c),
			...endFields('src', { protocol: t('Source protocol'), queue: t('Source queue'), address: t('Source address'), uri: t('Source URI') }),
			...endFields('dest', { protocol: t('Destination protocol'), queue: t('Destination queue'), address: t('Destination address'), uri: t('Destination URI') }),
		],
		run: async (v) => {
			const path = at`parameters/shovel/${v.vhost}/${v.name}`;
			if (await maybe(path)) throw new Error(t('A shovel named {name} already exists.', { name: v.name }));
			await ask('PUT', path, { value: { ...endKeys('src', v), ...endKeys('dest', v) } });
			return t('Saved {name}. It is in effect.', { name: v.name });
		},
	};
}

/** The fields for one end of a shovel. @param {string} end @param {Obj} labels @returns {import('../form.js').Field[]} */
function endFields(end, labels) {
	const isAMQP10 = (/** @type {Obj} */ v) => v[`${end}-protocol`] === 'amqp10';
	/** @type {[string, string][]} */
	const options = [
		['amqp091', 'AMQP 0-9-1'],
		['amqp10', 'AMQP 1.0'],
		['local', t('Warren, without conversion')],
	];
	return [
		{ name: `${end}-protocol`, label: labels.protocol, kind: 'choice', options },
		{ name: `${end}-queue`, label: labels.queue, needed: true, when: (v) => !isAMQP10(v) },
		{ name: `${end}-address`, label: labels.address, needed: true, when: isAMQP10, help: t('For Warren and RabbitMQ: /queues/NAME') },
		{ name: `${end}-uri`, label: labels.uri, help: t('Leave it empty for this virtual host. Otherwise: amqp://user:password@host/vhost') },
	];
}

/** The keys of a shovel's parameter for one end. @param {string} end @param {Obj} v */
function endKeys(end, v) {
	const protocol = v[`${end}-protocol`];
	const nameKey = protocol === 'amqp10' ? `${end}-address` : `${end}-queue`;
	return { [`${end}-protocol`]: protocol, [`${end}-uri`]: v[`${end}-uri`] || at`amqp:///${v.vhost}`, [nameKey]: v[nameKey] };
}
