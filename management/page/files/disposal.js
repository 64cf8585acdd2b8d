// Destructive requests: says beforehand whether the trash will keep what they remove, lets the user
// bypass it, and offers the undo afterwards.

import { h } from './dom.js';
import { askWithHeaders, get, withQuery } from './api.js';
import { action } from './action.js';
import { announce } from './announcement.js';
import { exactDuration } from './format.js';
import { t } from './texts.js';
import { offerUndo } from './undo.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./consent.js').Consent} Choice */

/**
 * Like ask. shown is the number of messages that the user was told it removes; the node refuses to remove more.
 * @typedef {(method: string, path: string, body?: any, options?: {shown?: number, condition?: Record<string, string>}) => Promise<any>} Send
 */

/**
 * What the trash keeps of a removal, while it is on.
 * @typedef {object} Keeping
 * @property {string} [never] why it keeps nothing
 * @property {string} [except] what it does not keep
 * @property {boolean} [ofPolicy] it keeps only the messages that a limit drops
 * @property {boolean} [ofChange] it keeps the messages that the change of a queue drops
 * @property {boolean} [gradual] the removal continues after the response
 */

/**
 * @param {Obj[]} objects queues or exchanges
 * @param {string} transient says that the trash does not keep the others
 * @returns {Keeping}
 */
function keepingOf(objects, transient) {
	const kept = objects.filter((x) => x.durable && !x.exclusive).length;
	if (kept === objects.length) return {};
	return kept ? { except: transient } : { never: transient };
}

/** @param {Obj[]} queues */
export const keepingOfQueues = (queues) => keepingOf(queues, t('The trash does not keep transient or exclusive queues, or their messages.'));

/** @param {Obj[]} exchanges */
export const keepingOfExchanges = (exchanges) => keepingOf(exchanges, t('The trash does not keep transient exchanges.'));

/**
 * An action that removes something. Its run must make its destructive requests with the function that it gets.
 * @param {Context} c
 * @param {Keeping | ((found: Obj) => Keeping | null)} keeping a function takes the preview, and returns null if no message is dropped
 * @param {Omit<import('./action.js').Deed, 'run'> & {run: (send: Send, found: Obj) => Promise<string | void>}} d
 */
export function removal(c, keeping, d) {
	const keepingIn = (/** @type {Choice} */ { found }) => (typeof keeping !== 'function' ? keeping : found ? keeping(found) : null);
	return action(c, {
		...d,
		aside: (choice) => {
			const kept = keepingIn(choice);
			return kept && disposalChoice(c, kept, choice);
		},
		run: (choice) => dispose(c, keepingIn(choice), choice, (send) => d.run(send, choice.found ?? {})),
	});
}

/**
 * Runs destructive requests, and offers to undo those that have succeeded.
 * @template T
 * @param {Context} c @param {Keeping | null} keeping @param {Choice | null | undefined} choice @param {(send: Send) => Promise<T>} run
 */
export async function dispose(c, keeping, choice, run) {
	// An earlier offer would read as one for this removal. It outlasts the change of a policy, which its undo may need.
	const ofPolicy = !keeping || keeping.ofPolicy;
	if (!ofPolicy || choice?.permanent) announce(null);

	/** @type {Set<string>} */
	const ids = new Set();
	try {
		return await run(async (method, path, body, { shown, condition } = {}) => {
			const query = { permanent: choice?.permanent, max_removed: choice?.isUnbound ? undefined : shown };
			const { value, headers } = await askWithHeaders(method, withQuery(path, query), body, condition);
			for (const id of headers.get('Warren-Trash')?.match(/\w+/g) ?? []) ids.add(id);
			return value;
		});
	} finally {
		offerUndo(c, [...ids], Boolean(ofPolicy || keeping.gradual));
	}
}

/** Says whether a removal can be undone, and offers to make it permanent. @param {Context} c @param {Keeping} keeping @param {Choice} choice @returns {Child} */
export function disposalChoice(c, keeping, choice) {
	const never = h('b', null, t('This cannot be undone.'));
	if (keeping.never) return h('span.disposal', null, h('span', null, never, ' ', keeping.never));

	const retention = retentionFor(c, choice);
	if (retention.ms === 0) return h('span.disposal', null, h('span', { role: 'status' }, never, ' ', t('The trash is off.')));

	const choose = (/** @type {any} */ e) => {
		choice.permanent = e.target.checked;
		c.redraw();
	};
	return h(
		'span.disposal',
		null,
		h('span', { role: 'status' }, choice.permanent ? never : promise(keeping, retention)),
		h('label', null, h('input', { type: 'checkbox', name: 'permanent', checked: Boolean(choice.permanent), onchange: choose }), t('Erase permanently')),
	);
}

/** Each confirmation reads the retention anew, because anyone may have changed it. @param {Context} c @param {Choice} choice */
function retentionFor(c, choice) {
	if (choice.retention) return choice.retention;

	/** @type {NonNullable<Choice['retention']>} */
	const retention = {};
	get('warren/trash', { limit: 1 })
		.then((trash) => (retention.ms = trash.retention_ms), () => (retention.failed = true))
		.then(() => c.redraw());
	choice.retention = retention;
	return retention;
}

/** @param {Keeping} keeping @param {NonNullable<Choice['retention']>} retention */
function promise(keeping, { ms, failed }) {
	if (failed) return t('The state of the trash is unknown, so this may be permanent.');
	if (!ms) return t('Checking whether this can be undone…');

	const time = exactDuration(ms);
	if (keeping.ofPolicy) return t('The trash keeps for up to {time} what a limit drops at once from durable queues and streams. An undo does not change policies.', { time });
	if (keeping.ofChange) return t('The trash keeps them for up to {time}. An undo does not change the queue back.', { time });
	return [t('This can be undone for up to {time}.', { time }), keeping.except && [' ', h('b', null, keeping.except)]];
}
