// Links: shovels, federation links and the links of a migration.

import { h } from '../dom.js';
import { ask, at } from '../api.js';
import { action } from '../action.js';
import { editButton, form, opener } from '../form.js';
import { amount, duration, exact, moment, rate } from '../format.js';
import { administered, administers, hiddenObjects, toThe } from '../role.js';
import { deleteShovel, editKey, editShovelForm, loadShovels, shovelForm } from '../shovel.js';
import { list } from '../rows.js';
import { table } from '../table.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

export const title = () => t('Links');

/** A shorter interval between two loads gives no new rate. */
const rateAfterMs = 1000;

/** Reads the links, and derives their rates from the previous load. @param {Context} c */
export async function load(c) {
	const [data, shovels] = await Promise.all([list(c, c.query.vhost ? at`warren/links/${c.query.vhost}` : 'warren/links'), loadShovels(c)]);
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
	return { ...data, shovels };
}

/** @param {Context} c @param {Obj} data */
export function show(c, data) {
	const own = c.may('policymaker') ? c.vhosts : administered(c);
	const add = shovelForm({ ...c, vhosts: own });
	return [
		h('div.heads', null, h('h1', null, t('Links')), own.length > 0 && opener(c, add)),
		h('p.words', null, t('Shovels, federation and migration move messages between queues, exchanges and clusters.')),
		form(c, add),
		data.shovels.map((/** @type {Obj} */ p) => form(c, editShovelForm(p))),
		h(
			'div.link-list',
			null,
			table(c, data, {
				name: 'links',
				key: (x) => x.id,
				empty: t('There are no links.'),
				hidden: seesLinks(c) ? hiddenObjects(c) : t('You see only the links of virtual hosts that you administer. Others need the tag monitoring or policymaker.'),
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
					{ id: 'actions', label: '', show: (x) => actions(c, x, data.shovels) },
				],
			}),
		),
	];
}

/** @param {Context} c */
const seesLinks = (c) => c.may('monitoring') || c.may('policymaker') || administers(c, c.query.vhost ?? '');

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

/** @param {Context} c @param {Obj} x @param {Obj[]} shovels */
function actions(c, x, shovels) {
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
		x.kind === 'shovel' && editButton(c, editKey(x)),
		x.kind === 'shovel' &&
			action(c, {
				key: `delete ${x.id}`,
				label: t('Delete'),
				quiet: true,
				loses: x.fields.src_exchange ? t('The shovel will stop, and its backlog will be lost.') : t('The shovel will stop. Its source queue stays.'),
				run: () => deleteShovel(x, shovels),
			}),
	);
}
