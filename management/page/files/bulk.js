// An action on the selected rows of a list. It names them, goes on past a failure, and reports each.

import { h } from './dom.js';
import { ask, Refusal } from './api.js';
import { action } from './action.js';
import { removal } from './disposal.js';
import { isOutdated, why } from './refusal.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./disposal.js').Send} Send */
/** @typedef {import('./selection.js').Outcome} Outcome */

/**
 * @typedef {object} Bulk
 * @property {string} key
 * @property {string} label
 * @property {import('./dom.js').Child} loses
 * @property {string} [typed]
 * @property {import('./disposal.js').Keeping} [keeping] if the trash may keep what it removes
 * @property {(row: Obj) => string} keyOf as for the table
 * @property {(row: Obj) => string} nameOf
 * @property {(row: Obj, send: Send) => Promise<unknown>} each
 * @property {string} done precedes the names of the objects for which it has succeeded
 */

/** How many objects a question names. */
const namedMax = 12;

/** The name of a queue or an exchange, with its virtual host if there are several. @param {Context} c @returns {(x: Obj) => string} */
export const nameInVHost = (c) => (x) => `${x.name || t('(default exchange)')}${c.vhosts.length > 1 ? ` (${x.vhost})` : ''}`;

/** @param {Context} c @param {Obj[]} rows @param {Bulk} b */
export function bulk(c, rows, b) {
	if (c.acts[b.key]?.stage === 'done') delete c.acts[b.key]; // the report says more
	if (!rows.length && !c.acts[b.key]) return null;

	const names = rows.slice(0, namedMax).map(b.nameOf).join(t(', '));
	const more = rows.length > namedMax && ` ${t('and {n} more', { n: rows.length - namedMax })}`;
	const d = { key: b.key, label: b.label, typed: b.typed, isOutdated: c.state.isOutdated, loses: [h('b', null, names, more), h('br'), b.loses] };
	const run = (/** @type {Send} */ send) => runEach(c, rows, b, send);
	return b.keeping ? removal(c, b.keeping, { ...d, run }) : action(c, { ...d, run: () => run((method, path) => ask(method, path)) });
}

/** @param {Context} c @param {Obj[]} rows @param {Bulk} b @param {Send} send */
async function runEach(c, rows, b, send) {
	/** @type {Outcome[]} */
	const outcomes = [];
	let isSilent = false;
	Object.assign(c.state, { outcomes: undefined, isOutdated: false });

	for (const row of rows) {
		const name = b.nameOf(row);
		if (isSilent) {
			outcomes.push({ name, kind: 'bad', text: t('Not tried:') });
			continue;
		}

		try {
			await b.each(row, send);
			outcomes.push({ name, kind: 'good', text: b.done });
			c.picked.delete(b.keyOf(row));
		} catch (e) {
			const status = e instanceof Refusal ? e.status : -1;
			outcomes.push(status === 404 ? { name, kind: 'muted', text: t('Already gone:') } : { name, kind: 'bad', text: `${why(e)} –` });
			isSilent = status === 0;
			c.state.isOutdated ||= isOutdated(e);
		}
	}

	if (c.state.isOutdated) await c.reload(); // the next question must not open with the old numbers
	c.state.outcomes = outcomes;
}
