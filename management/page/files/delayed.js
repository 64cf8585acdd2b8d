// Messages that a delayed exchange holds back, by their time.

import { h } from './dom.js';
import { ask, at, get, Refusal } from './api.js';
import { action, why } from './action.js';
import { removal } from './disposal.js';
import { bytes, duration, exact, moment } from './format.js';
import { small } from './table.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

/** How many messages the node tells of, and how many more are shown at a time. */
const toldMax = 1000;
const pageSize = 20;

/** How long what came of a message is said: its row has gone. */
const saidMs = 10_000;

/**
 * Reads them. The exchange is shown, too, if that is refused.
 * @param {string} vhost
 * @param {string} exchange
 * @returns {Promise<Obj>}
 */
export async function waiting(vhost, exchange) {
	try {
		return await get(at`warren/delayed/${vhost}/${exchange}`);
	} catch (e) {
		if (e instanceof Refusal && e.status) return { refused: why(e) };
		throw e;
	}
}

/** @param {Context} c @param {Obj} x the exchange @param {Obj} data */
export function delayed(c, x, { items, refused }) {
	const shown = Number(c.query.waiting) || pageSize;
	const said = c.state.delayed;
	return h(
		'section',
		{ key: 'delayed' },
		said && Date.now() - said.at < saidMs && h('p.came.good', { role: 'status' }, said.text),
		refused ? h('p.muted', null, refused) : rows(c, x, items.slice(0, shown)),
		items?.length > shown &&
			h(
				'div.pages',
				null,
				t('{some} of {all}', { some: shown, all: exact(items.length) + (items.length < toldMax ? '' : '+') }),
				h('button', { type: 'button', onclick: () => c.set({ waiting: String(shown + pageSize) }, true) }, t('Show more')),
			),
	);
}

/** @param {Context} c @param {Obj} x @param {Obj[]} items */
function rows(c, x, items) {
	/** @param {Obj} m */
	const path = (m) => at`warren/delayed/${x.vhost}/${x.name}/${m.position}`;
	/** @param {string} text */
	const say = (text) => (c.state.delayed = { text, at: Date.now() });
	return small(
		[t('Due'), t('Remaining delay'), t('Routing key'), t('Size'), ''],
		items.map((m) => [
			moment(m.due),
			m.due > Date.now() ? duration(m.due - Date.now()) : t('now'),
			h('code', null, m.routing_key),
			bytes(m.payload_bytes),
			h(
				'span.buttons',
				null,
				action(c, {
					key: `send ${m.position}`,
					label: t('Send now'),
					quiet: true,
					run: async () => {
						await ask('POST', `${path(m)}/send`);
						say(t('Sent the message that was due at {time}.', { time: moment(m.due) }));
					},
				}),
				removal(c, {}, {
					key: `drop ${m.position}`,
					label: t('Drop'),
					quiet: true,
					loses: t('The message will be deleted without being routed.'),
					run: async (send) => {
						await send('DELETE', path(m));
						say(t('Dropped the message that was due at {time}.', { time: moment(m.due) }));
					},
				}),
			),
		]),
		t('No messages are delayed.'),
	);
}
