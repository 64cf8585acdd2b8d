// The search for a message by its ID, in the queues and among dropped messages.

import { h } from '../dom.js';
import { get } from '../api.js';
import { link } from '../address.js';
import { moment } from '../format.js';
import { findingText } from '../health.js';
import { why } from '../refusal.js';
import { hiddenObjects } from '../role.js';
import { small } from '../rows.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../events.js').Entry} Entry */

export const title = () => t('Find a message');

/** If nothing matches, it tries the ID without the spaces around it, and then the other virtual hosts. @param {string} id @param {string} queue @param {string} [vhost] @returns {Promise<object>} */
async function find(id, queue, vhost) {
	const found = await get('warren/find-message', { id, queue, vhost });
	if (found.matches.length) return found;
	if (id + queue !== id.trim() + queue.trim()) return find(id.trim(), queue.trim(), vhost);
	if (!vhost) return found;

	const elsewhere = await get('warren/find-message', { id, queue });
	return elsewhere.matches.length ? { ...elsewhere, notIn: vhost } : found;
}

/** A search reads whole queues, so the page's updates neither repeat it nor wait for it. @param {Context} c */
export async function load(c) {
	const { id = '', queue = '', vhost } = c.query;
	const key = JSON.stringify([id, queue, vhost]);
	if (c.state.search?.key === key) return {};
	const search = { key, id, queue, pending: Boolean(id || queue) };
	/** @param {object} outcome */
	const finish = (outcome) => {
		Object.assign(search, outcome, { pending: false });
		c.redraw();
	};
	c.state.search = search;
	if (search.pending) find(id, queue, vhost).then(finish, (error) => finish({ error }));
	return {};
}

/** @param {Context} c */
export function show(c) {
	const { search } = c.state;
	/** @param {string} name @param {string} label */
	const field = (name, label) =>
		h(
			'span.filter',
			null,
			h('input', {
				type: 'search',
				name,
				value: search[name],
				placeholder: label,
				'aria-label': label,
				oninput: (/** @type {any} */ e) => (search[name] = e.target.value),
			}),
		);
	/** @param {Event} e */
	const onsubmit = (e) => {
		e.preventDefault();
		search.key = null;
		if (search.id === (c.query.id ?? '') && search.queue === (c.query.queue ?? '')) c.reload();
		else c.set({ id: search.id, queue: search.queue });
	};
	return [
		h('h1', null, t('Find a message')),
		h('p.words', null, t('Searches the queues, the acknowledged messages that they keep, and the messages that were dropped in the last week. With only a queue, it lists what that queue has dropped.')),
		h('form.tools', { onsubmit }, field('id', t('message_id or correlation_id')), field('queue', t('Queue (optional)')), h('button', { type: 'submit' }, t('Search'))),
		search.pending && h('p.muted', { role: 'status' }, t('Searching…')),
		search.error && h('p.bad', { role: 'alert' }, why(search.error)),
		search.caveats?.map((/** @type {Entry} */ caveat) => h('p.muted', null, findingText(caveat))),
		search.notIn && h('p.warn', null, t('Nothing matches in virtual host {vhost}. These matches are in others.', { vhost: search.notIn })),
		search.matches && matchTable(search.matches, search.caveats.length > 0 || Boolean(hiddenObjects(c)), Boolean(search.notIn)),
	];
}

/** An acknowledged message is no longer in its queue's list, so it leads to the replay. @param {Entry} m */
function eventOf(m) {
	const queue = ['queues', m.vhost, m.object];
	if (m.reason === 'acknowledged') return [findingText(m), ' ', h('a', { href: link(queue, { tab: 'replay', time: m.time }) }, t('Replay'))];
	return m.position ? h('a', { href: link(queue, { at: m.position }) }, findingText(m)) : findingText(m);
}

/** @param {Entry[]} matches @param {boolean} isPartial @param {boolean} isElsewhere */
function matchTable(matches, isPartial, isElsewhere) {
	const rows = matches.map((m) => [
		m.time ? moment(m.time) : t('now'),
		h(
			'span.long',
			null,
			eventOf(m),
			(m.vhost !== '/' || isElsewhere) && h('small', null, t('vhost {name}', { name: m.vhost })),
		),
		m.exchange || 'amq.default',
		m.routing_key,
		m.message_id,
		m.correlation_id,
	]);
	const heads = [t('Time'), t('Event'), t('Exchange'), t('Routing key'), 'message_id', 'correlation_id'];
	const none = isPartial ? t('No message matches in what could be searched.') : t('No message matches. A message that was consumed leaves no record, unless its queue has keep-acknowledged.');
	return h('div.events', null, small(heads, rows.reverse(), none));
}
