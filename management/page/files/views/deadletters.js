// The dead letters of a virtual host, grouped by origin queue and reason.

import { h } from '../dom.js';
import { at, get, maybe } from '../api.js';
import { action } from '../action.js';
import { link } from '../address.js';
import { reasonName } from '../deaths.js';
import { exact, moment } from '../format.js';
import { preview } from '../message.js';
import { beginMove, progress } from '../moves.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

export const title = () => t('Dead letters');

/** @param {Obj} g */
const keyOf = (g) => JSON.stringify([g.vhost, g.queue, g.origin, g.reason]);

/** @param {Context} c */
export async function load(c) {
	const { vhost, queue, origin } = c.query;
	const [inbox, moves] = await Promise.all([
		get(vhost ? at`warren/dead-letters/${vhost}` : 'warren/dead-letters', { queue }),
		maybe('warren/moves'),
	]);
	if (origin) inbox.groups = inbox.groups.filter((/** @type {Obj} */ g) => g.origin === origin);
	// The largest group is first. After that, groups keep their places, so that no button moves under the pointer.
	/** @type {string[]} */
	const keys = inbox.groups.map(keyOf);
	const order = [...new Set([...(c.state.order ?? []).filter((/** @type {string} */ key) => keys.includes(key)), ...keys])];
	c.state.order = order;
	const listed = (/** @type {Obj} */ m) => inbox.queues.some((/** @type {Obj} */ q) => q.vhost === m.vhost && q.name === m.queue);
	return { ...inbox, groups: order.map((key) => inbox.groups[keys.indexOf(key)]), moves: (moves ?? []).filter(listed) };
}

/** @param {Context} c @param {{groups: Obj[], queues: Obj[], complete: boolean, unreadable: number, moves: Obj[]}} data */
export function show(c, { groups, queues, complete, unreadable, moves }) {
	const v = { n: exact(groups.reduce((sum, g) => sum + g.count, 0)), groups: groups.length };
	const notes = queues.map(note).filter(Boolean);
	if (!complete && queues.every((q) => q.state === 'counted')) notes.push(h('li.warn', null, t('The list is incomplete: some queues or groups are not counted.')));
	if (unreadable) notes.push(h('li.muted', null, t('{n} {n|queue is|queues are} omitted because you lack read permission.', { n: unreadable })));
	const only = c.query.origin ? t('Only those from {origin} are shown.', c.query) : c.query.queue && t('Only those in {queue} are shown.', c.query);
	return [
		h('h1', null, t('Dead letters')),
		(groups.length > 0 || only) &&
			h(
				'p.muted',
				null,
				groups.length > 0 &&
					(complete
						? t('{n} {n|dead letter|dead letters} in {groups} {groups|group|groups}, by origin queue and reason.', v)
						: t('At least {n} {n|dead letter|dead letters} in {groups} {groups|group|groups}, by origin queue and reason.', v)),
				only && [' ', only, ' ', h('a', { href: link(['dead-letters']) }, t('Show all dead letters'))],
			),
		notes.length > 0 && h('ul.plain', { key: 'notes' }, notes),
		progress(c, moves),
		groups.length > 0
			? h(
					'ul.inbox',
					{ key: 'groups' },
					groups.map((g) => group(c, g)),
				)
			: h(
					'div.empty',
					null,
					h('p', null, complete && !unreadable ? t('There are no dead letters.') : t('No dead letters were found in the queues that could be read.')),
					h('p', null, t('A queue with a dead-letter exchange republishes the messages that are rejected, expire or exceed a limit. They appear here.')),
				),
	];
}

/** Explains a queue whose count is missing or incomplete. @param {Obj} q */
function note(q) {
	const v = { queue: q.name, reason: q.reason, scanned: exact(q.scanned ?? 0), all: exact(q.messages ?? 0), n: exact(q.unverified ?? 0) };
	if (q.state === 'unavailable') return h('li.bad', null, t('{queue} is unavailable, so its dead letters are unknown: {reason}', v));
	if (q.state === 'partial')
		return h('li.warn', null, q.scanned ? t('{queue}: only the oldest {scanned} of {all} messages are counted.', v) : t('{queue} is not counted yet.', v));
	return (
		q.unverified > 0 &&
		h(
			'li.muted',
			null,
			t('{queue}: {n} {n|message with an x-death header is|messages with an x-death header are} not counted. Such messages were published or moved there.', v),
		)
	);
}

/** @param {Context} c @param {Obj} g */
function group(c, g) {
	const key = keyOf(g);
	const holder = ['queues', g.vhost, g.queue];
	return h(
		'li.card',
		{ key },
		h(
			'div.inbox-head',
			null,
			h('b.inbox-count', null, g.exact ? '' : '≥\u202f', exact(g.count)),
			h(
				'div',
				null,
				h(
					'h2',
					null,
					g.origin_missing ? g.origin : h('a', { href: link(['queues', g.vhost, g.origin]) }, g.origin),
					h('span.mark.warn', null, reasonName(g.reason)),
					!c.query.vhost && c.vhosts.length > 1 && h('span.mark', null, t('Virtual host'), ' ', g.vhost),
				),
				h(
					'p.muted',
					null,
					t('First {first}, last {last}. Held in', { first: moment(g.first), last: moment(g.last) }),
					' ',
					h('a', { href: link(holder) }, g.queue),
				),
			),
			retry(c, key, g),
		),
		g.samples.length > 0 &&
			h(
				'div.inbox-samples',
				{ role: 'group', 'aria-label': t('Oldest messages') },
				g.samples.map((/** @type {Obj} */ m) =>
					h(
						'a',
						{ key: m.position, href: link(holder, { tab: 'messages', from: m.position, at: m.position }) },
						h('time', null, moment(m.time)),
						h('span', null, m.routing_key || '–'),
						h('code', null, preview(m)),
					),
				),
			),
	);
}

/** @param {Context} c @param {string} key @param {Obj} g */
function retry(c, key, g) {
	if (g.origin_missing) return h('span.muted', null, t('The origin queue has been deleted.'));
	if (g.origin === g.queue) return h('span.muted', null, t('These messages are already in their origin queue.'));
	const { origin, reason, first_position, last_position, count } = g;
	// "Started" does not apply to messages that arrived after the retry.
	const retried = (c.state.retried ??= new Map());
	if (c.acts[key]?.stage === 'busy') retried.set(key, last_position);
	else if (c.acts[key]?.stage === 'done' && first_position > retried.get(key)) delete c.acts[key];
	const v = { n: exact(count), queue: g.queue, origin };
	return action(c, {
		key,
		label: t('Retry {n|this message|these {n}}', v),
		confirm: t('{n} {n|message|messages} will move from {queue} back to {origin}.', v),
		run: () =>
			beginMove(g.vhost, g.queue, {
				to: { origin: true },
				queue_id: g.queue_id,
				dead_letters: { origin, reason, first_position, last_position, count },
			}),
	});
}
