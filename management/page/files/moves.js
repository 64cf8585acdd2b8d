// Sends back, moves, copies or deletes one, some or all messages of a queue, and shows the progress.

import { h } from './dom.js';
import { ask, at, consult, get, maybe } from './api.js';
import { action } from './action.js';
import { here, link } from './address.js';
import { originOf } from './deaths.js';
import { dispose, keepingOfQueues, removal } from './disposal.js';
import { exact, moment } from './format.js';
import { form, opener } from './form.js';
import { pick } from './selection.js';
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
 * @property {boolean} [skipsScheduled] scheduled messages are shown with it, but no move takes them
 * @property {boolean} [many] a deletion needs the name of the queue
 * @property {() => void} [then] runs when the move has begun
 */

const pause = (/** @type {number} */ ms) => new Promise((done) => setTimeout(done, ms));

/** @param {string} vhost @param {string} queue */
const movesPath = (vhost, queue) => at`warren/queues/${vhost}/${queue}/moves`;

/**
 * Starts a move, and waits up to about a second for its end.
 * @param {string} vhost @param {string} queue @param {Obj} request @param {Send} [send]
 * @param {Obj} [found] its dry run
 */
export async function beginMove(vhost, queue, request, send = (method, path, body) => ask(method, path, body), found) {
	const shown = found && !request.messages ? found.moved + found.failed : undefined; // positions bind by themselves
	const { id } = await send('POST', movesPath(vhost, queue), request, { shown });
	for (const ms of [50, 150, 300, 500]) {
		await pause(ms);
		if ((await maybe(at`warren/moves/${id}`).catch(() => null))?.state !== 'running') break;
	}
	return t('Started');
}

/** Returns the counts that a move would end with. @param {Obj} q @param {Obj} request */
async function dryRun(q, request) {
	const { id } = await consult(movesPath(q.vhost, q.name), { ...request, rate: 0, dry_run: true });
	for (let ms = 25; ; ms = Math.min(2 * ms, 1000)) {
		await pause(ms);
		const move = await get(at`warren/moves/${id}`);
		if (move.state === 'done') return move;
		if (move.state !== 'running') throw new Error(move.reason || t('The move was stopped.'));
	}
}

/** The result of a dry run. @param {Obj} m */
function forecast(m) {
	const v = { n: exact(m.moved), queue: m.queue, to: destination(m.to), reason: m.reason };
	let text = t('{n} {n|message|messages} would move from {queue} to {to}.', v);
	if (m.to === 'deleted') text = t('{n} {n|message|messages} would be deleted from {queue}.', v);
	else if (m.copy) text = t('{n} {n|message|messages} would be copied from {queue} to {to}.', v);
	return [h('b', null, text), m.failed > 0 && h('span.warn', null, t('{n} would remain in the queue: {reason}', { ...v, n: exact(m.failed) }))];
}

/** @param {Obj} m */
const isScheduled = (m) => m.state === 'scheduled';

/** @param {Context} c @param {Obj} q @param {Obj} m @returns {Scope} */
export function oneMessage(c, q, m) {
	const origin = originOf(m, q.name);
	return {
		key: `message-${m.position}`,
		which: t('this message'),
		request: { messages: isScheduled(m) ? [] : [m.position], queue_id: m.queue_id },
		skipsScheduled: isScheduled(m),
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
	const { filter, from, order } = list;
	const search = filter.search || filter.header;
	/** @type {Obj[]} */
	const chosen = list.items.filter((/** @type {Obj} */ m) => !c.picked.size || c.picked.has(String(m.position)));
	const items = chosen.filter((m) => !isScheduled(m));
	// A list that shows every message of the scope names their positions, so that exactly these are moved.
	const listed = !from && list.next === null && order !== 'due';
	const positions = c.picked.size || listed ? items.map((m) => m.position) : undefined;
	const count = positions?.length ?? (search ? undefined : q.messages);
	const v = { n: count === undefined ? '' : exact(count), shown: items.length };
	let which = count === undefined ? t('all messages') : t('{n|the only message|all {n} messages}', v);
	if (c.picked.size) which = t('{n} selected {n|message|messages}', v);
	else if (search) which = count === undefined ? t('all matches ({shown} or more)', v) : t('{n} {n|match|matches}', v);
	return {
		key: c.picked.size ? 'selection' : search ? `matches ${JSON.stringify(filter)}` : 'all', // another scope closes the form
		which,
		request: { ...(positions ? { messages: positions } : filter), queue_id: list.queue_id },
		back: items.some((m) => originOf(m, q.name))
			? t('This applies to {which}. Each dead letter will return to the queue that it came from.', { which })
			: undefined,
		deletable: Boolean(c.picked.size || search), // "Purge queue" deletes all
		skipsScheduled: chosen.some(isScheduled),
		many: !positions && q.messages > 1000,
		then: () => c.picked.clear(),
	};
}

/** @param {Obj} v the values of the form */
const requestOf = (v) => ({
	...v.scope,
	to: v.to === 'queue' ? { queue: v.name } : { exchange: v.name, routing_key: v.key || undefined },
	copy: Boolean(v.copy),
	rate: v.rate || 0,
});

const scheduledNote = () =>
	h('span.muted', null, t('Scheduled messages are left out.'), ' ', h('a', { href: link(here().path, { tab: 'scheduled' }) }, t('Send or cancel them')));

/** The buttons for a scope, "Send back" first, and the form that one of them opens. @param {Context} c @param {Obj} q @param {Scope} s */
export function actionsOn(c, q, s) {
	if (s.request.messages?.length === 0) return { buttons: [null, s.skipsScheduled && scheduledNote()], forms: null };

	const { which } = s;
	const short = s.key.startsWith('message-');
	/** @param {Obj} request @param {Send} send @param {Obj | null} [found] */
	const begin = async (request, send, found) => {
		const text = await beginMove(q.vhost, q.name, request, send, found ?? undefined);
		if (!request.copy) s.then?.();
		return text;
	};
	/** The parts of a question that its dry run binds. @param {Obj} how */
	const previewed = (how) => ({ preview: () => dryRun(q, { ...s.request, ...how }), effects: forecast });

	/** @type {import('./form.js').Form} */
	const move = {
		key: `move-${s.key}`,
		minor: true,
		silent: true,
		open: short ? t('Move or copy') : t('Move or copy {which}', { which }),
		submit: t('Start'),
		scope: s.request,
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
			{ name: 'key', label: t('Routing key'), when: (v) => v.to === 'exchange', help: t('Leave empty to keep the key of each message.') },
			{ name: 'rate', label: t('Messages per second'), help: t('Leave empty for no limit.'), when: () => !short },
			{ name: 'copy', label: t('Copy, and keep the originals'), kind: 'check' },
		],
		preview: async (v) => (v.name ? dryRun(q, requestOf(v)) : null),
		effects: forecast,
		run: async (v, { consent }) => {
			await dispose(c, null, consent, (send) => begin(requestOf(v), send, consent.found));
		},
	};

	const back = { to: { origin: true } };
	const buttons = [
		s.back &&
			action(c, {
				key: `back ${s.key}`,
				label: t('Send back {which}', { which }),
				confirm: s.back,
				...previewed(back),
				run: (consent) => dispose(c, null, consent, (send) => begin({ ...s.request, ...back }, send, consent.found)),
			}),
		opener(c, move),
		s.deletable &&
			removal(c, { ...keepingOfQueues([q]), gradual: true }, {
				key: `delete ${s.key}`,
				label: short ? t('Delete message') : t('Delete {which}', { which }),
				loses: t('This deletes {which}.', { which }),
				typed: s.many ? q.name : undefined,
				...(!s.request.messages && previewed({ delete: true })),
				run: (send, found) => begin({ ...s.request, delete: true }, send, found),
			}),
		s.skipsScheduled && scheduledNote(),
	];
	return { buttons, forms: form(c, move) };
}

/** The actions above a list. @param {Context} c @param {Obj} q @param {Obj} list */
export function listActions(c, q, list) {
	const { buttons, forms } = actionsOn(c, q, scopeOf(c, q, list));
	const clear = () => pick(c, [...c.picked], false);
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

/** The running moves and the latest results. @param {Context} c @param {Obj[]} all the latest first */
export function progress(c, all) {
	const moves = all.filter((m) => !m.dry_run);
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
