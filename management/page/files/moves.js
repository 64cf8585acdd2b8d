// Sends back, moves, copies or deletes one, some or all messages of a queue, and shows the progress.

import { h } from './dom.js';
import { ask, at, maybe } from './api.js';
import { action } from './action.js';
import { originOf } from './deaths.js';
import { keepingOfQueues, removal } from './disposal.js';
import { exact, moment } from './format.js';
import { form, opener } from './form.js';
import { parseNumber } from './json.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./disposal.js').Send} Send */

/**
 * The messages that some buttons act on.
 * @typedef {object} Scope
 * @property {string} key
 * @property {string} which names them in labels, with their number
 * @property {Obj} request the fields of a move that select them
 * @property {string} [back] the confirmation of "Send back"; absent if there is no dead letter
 * @property {boolean} [deletable]
 * @property {boolean} [many] a deletion needs the name of the queue
 * @property {() => void} [then] runs when the move has begun
 */

/**
 * Starts a move, and waits up to about a second for its end.
 * @param {string} vhost @param {string} queue @param {Obj} request @param {Send} [send]
 */
export async function beginMove(vhost, queue, request, send = ask) {
	const { id } = await send('POST', at`warren/queues/${vhost}/${queue}/moves`, request);
	for (const ms of [50, 150, 300, 500]) {
		await new Promise((done) => setTimeout(done, ms));
		if ((await maybe(at`warren/moves/${id}`).catch(() => null))?.state !== 'running') break;
	}
	return t('Started');
}

/** @param {Context} c @param {Obj} q @param {Obj} m @returns {Scope} */
export function oneMessage(c, q, m) {
	const origin = originOf(m, q.name);
	return {
		key: `message-${m.position}`,
		which: t('this message'),
		request: { messages: [m.position], queue_id: m.queue_id },
		back: origin && t('1 message will return to {queue}.', origin),
		deletable: true,
		then: () => {
			c.picked.delete(String(m.position));
			c.set({ at: null }, true);
		},
	};
}

/** The selection, or else the matches of the search, or else the whole queue. @param {Context} c @param {Obj} q @param {Obj} list @returns {Scope} */
function scopeOf(c, q, list) {
	const { search, from, order } = c.query;
	/** @type {Obj[]} */
	const items = list.items.filter((/** @type {Obj} */ m) => !c.picked.size || c.picked.has(String(m.position)));
	// A list that shows every message of the scope names their positions, so that exactly these are moved.
	const listed = !from && list.next === null && order !== 'due';
	const positions = c.picked.size ? [...c.picked].map(parseNumber) : listed ? items.map((m) => m.position) : undefined;
	const count = positions?.length ?? (search ? undefined : q.messages);
	const v = { n: count === undefined ? '' : exact(count), shown: items.length };
	let which = count === undefined ? t('all messages') : t('{n|the only message|all {n} messages}', v);
	if (c.picked.size) which = t('{n} selected {n|message|messages}', v);
	else if (search) which = count === undefined ? t('all matches ({shown} or more)', v) : t('{n} {n|match|matches}', v);
	return {
		key: c.picked.size ? 'selection' : 'all',
		which,
		request: { messages: positions, search: positions ? undefined : search, queue_id: list.queue_id },
		back: items.some((m) => originOf(m, q.name))
			? t('This applies to {which}. Each dead letter will return to the queue that it came from.', { which })
			: undefined,
		deletable: Boolean(c.picked.size || search), // "Purge queue" deletes all
		many: !positions && q.messages > 1000,
		then: () => c.picked.clear(),
	};
}

/** The buttons for a scope, "Send back" first, and the form that one of them opens. @param {Context} c @param {Obj} q @param {Scope} s */
export function actionsOn(c, q, s) {
	const { which } = s;
	const short = s.key.startsWith('message-');
	/** @param {Obj} how @param {Send} [send] */
	const begin = async (how, send) => {
		const text = await beginMove(q.vhost, q.name, { ...s.request, ...how }, send);
		if (!how.copy) s.then?.();
		return text;
	};
	/** @type {import('./form.js').Form} */
	const move = {
		key: `move-${s.key}`,
		minor: true,
		silent: true,
		open: short ? t('Move or copy') : t('Move or copy {which}', { which }),
		submit: t('Start'),
		values: { to: 'queue', rate: '' },
		fields: [
			{
				name: 'to',
				label: t('To'),
				kind: 'choice',
				options: [
					['queue', t('a queue')],
					['exchange', t('an exchange')],
				],
			},
			{ name: 'name', label: t('Name'), needed: true },
			{ name: 'key', label: t('Routing key'), when: (v) => v.to === 'exchange' },
			{ name: 'rate', label: t('Messages per second'), kind: 'number', help: t('Leave empty for no limit.'), when: () => !short },
			{ name: 'copy', label: t('Copy, and keep the originals'), kind: 'check' },
		],
		run: async (v) => {
			await begin({
				to: v.to === 'queue' ? { queue: v.name } : { exchange: v.name, routing_key: v.key ?? '' },
				copy: Boolean(v.copy),
				rate: Number(v.rate || 0),
			});
		},
	};
	const buttons = [
		s.back &&
			action(c, { key: `back ${s.key}`, label: t('Send back {which}', { which }), confirm: s.back, run: () => begin({ to: { origin: true } }) }),
		opener(c, move),
		s.deletable &&
			removal(c, { ...keepingOfQueues([q]), gradual: true }, {
				key: `delete ${s.key}`,
				label: short ? t('Delete message') : t('Delete {which}', { which }),
				loses: t('This deletes {which}.', { which }),
				typed: s.many ? q.name : undefined,
				run: (send) => begin({ delete: true }, send),
			}),
	];
	return { buttons, forms: form(c, move) };
}

/** The actions above a list. @param {Context} c @param {Obj} q @param {Obj} list */
export function listActions(c, q, list) {
	const { buttons, forms } = actionsOn(c, q, scopeOf(c, q, list));
	const clear = () => {
		c.picked.clear();
		c.redraw();
	};
	return [
		h(
			c.picked.size ? 'div.selected' : 'div.tools.for-all',
			{ key: 'actions' },
			buttons,
			c.picked.size > 0 && h('button.quiet', { type: 'button', onclick: clear }, t('Select none')),
		),
		forms,
	];
}

/** How long the result of a move without failures is shown. */
const shownMs = 10 * 60_000;

/** The moves whose results the user has dismissed. */
const dismissed = () => (localStorage.getItem('dismissed moves') ?? '').split(' ');

/** Move IDs are unique only within a cluster. @param {Obj} m */
const nameOf = (m) => `${m.id}@${m.began}`;

/** The running moves and the latest results. @param {Context} c @param {Obj[]} moves the latest first */
export function progress(c, moves) {
	const hidden = dismissed();
	const ended = moves.filter((m) => m.state !== 'running').slice(0, 3);
	const shown = [
		...moves.filter((m) => m.state === 'running'),
		...ended.filter((m) => !hidden.includes(nameOf(m)) && (m.state === 'failed' || m.failed > 0 || Date.now() - m.ended < shownMs)),
	];
	return (
		shown.length > 0 &&
		h(
			'ul.moves',
			{ key: 'moves' },
			shown.map((m) => moveRow(c, m)),
		)
	);
}

/** @param {Context} c @param {Obj} m */
function moveRow(c, m) {
	const running = m.state === 'running';
	const v = { n: exact(m.moved), total: exact(m.total), queue: m.queue, to: destination(m.to), reason: m.reason };
	let text = t('Moved {n} {n|message|messages} from {queue} to {to}.', v);
	if (m.to === 'deleted') text = t('Deleted {n} {n|message|messages} from {queue}.', v);
	else if (m.copy) text = t('Copied {n} {n|message|messages} from {queue} to {to}.', v);
	const dismiss = () => {
		localStorage.setItem('dismissed moves', [...dismissed().slice(-99), nameOf(m)].join(' '));
		c.redraw();
	};
	const stop = async () => {
		await ask('DELETE', at`warren/moves/${m.id}`);
	};
	return h(
		'li',
		{ key: m.id },
		running ? h('progress', { max: m.total || 1, value: m.moved, 'aria-label': t('Progress') }) : h('time.muted', null, moment(m.ended)),
		h('span', null, text),
		running && h('span.muted', null, t('In progress: {n} of {total}.', v)),
		m.state === 'cancelled' && h('span.muted', null, t('The move was stopped.')),
		m.state === 'failed' && h('span.bad', null, t('The move failed: {reason}', v)),
		m.state !== 'failed' && m.failed > 0 && h('span.warn', null, t('{n} {n|remains|remain} in the queue: {reason}', { ...v, n: exact(m.failed) })),
		running && !m.failed && m.reason && h('span.warn', null, m.reason),
		m.taken > 0 && h('span.muted', null, t('{n} had already left the queue.', { n: exact(m.taken) })),
		running
			? action(c, { key: `stop ${m.id}`, label: t('Stop'), run: stop })
			: h('button.quiet', { type: 'button', onclick: dismiss }, t('Dismiss')),
	);
}

/** Translates the API's description of a destination. @param {string} to */
function destination(to) {
	const [, kind, name] = /^(queue|exchange) (.*)$/s.exec(to) ?? [];
	if (kind) return kind === 'queue' ? name : t('exchange {name}', { name });
	return to === 'their original queues' ? t('the queues of origin') : to;
}
