// The messages that wait for their time: those that a queue has scheduled, or that a delayed exchange holds back.

import { h } from './dom.js';
import { ask, at, maybe } from './api.js';
import { action } from './action.js';
import { keepingOfQueues, removal } from './disposal.js';
import { bytes, duration, exact, zonedMoment } from './format.js';
import { getOrRefusal } from './refusal.js';
import { small } from './rows.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

/** How many messages the node tells of, and how many more are shown at a time. */
const toldMax = 1000;
const pageSize = 20;

/** How long what came of a message is said: its row has gone. */
const saidMs = 10_000;

/** @param {Obj} holder a queue or an exchange */
const isExchange = (holder) => holder.type === 'x-delayed-message';

/** @param {Obj} x */
const pathOf = (x) => (isExchange(x) ? at`warren/delayed/${x.vhost}/${x.name}` : at`warren/queues/${x.vhost}/${x.name}/scheduled`);

/** @param {Context} c @param {Obj} holder */
export const loadScheduled = (c, holder) => getOrRefusal(pathOf(holder), { id: c.query.id });

/** @param {Context} c @param {Obj} holder @param {Obj} data */
export function showScheduled(c, holder, { items, refused }) {
	const shown = Number(c.query.waiting) || pageSize;
	const { said } = c.state;
	const label = t('Full ID of a message');
	const oninput = (/** @type {any} */ e) => c.set({ id: e.target.value }, true);
	return h(
		'section',
		{ key: 'scheduled' },
		h('div.tools', null, h('span.filter', null, h('input', { type: 'search', name: 'id', value: c.query.id ?? '', placeholder: label, 'aria-label': label, oninput }))),
		said && Date.now() - said.at < saidMs && h('p.came', { class: said.kind, role: 'status' }, said.text),
		refused ? h('p.bad', null, refused) : rows(c, holder, items.slice(0, shown)),
		items?.length > shown &&
			h(
				'div.pages',
				null,
				t('{some} of {all}', { some: shown, all: exact(items.length) + (items.length < toldMax ? '' : '+') }),
				h('button', { type: 'button', onclick: () => c.set({ waiting: String(shown + pageSize) }, true) }, t('Show more')),
			),
	);
}

/** @param {Context} c @param {Obj} holder @param {Obj[]} items */
function rows(c, holder, items) {
	let none = isExchange(holder) ? t('No messages are delayed.') : t('No messages are scheduled.');
	if (c.query.id) none = c.loading ? t('Searching…') : t('No waiting message has the ID “{id}”.', c.query);

	return small(
		[t('Due'), t('Remaining delay'), 'ID', t('Recurs'), t('Routing key'), t('Size'), ''],
		items.map((m) => [
			zonedMoment(m.due),
			m.due > Date.now() ? duration(m.due - Date.now()) : t('now'),
			m.id ? h('code', null, m.id) : '–',
			m.schedule ? h('code', null, m.schedule) : '–',
			h('code', null, m.routing_key),
			bytes(m.payload_bytes),
			h('span.buttons', null, sending(c, holder, m), cancelling(c, holder, m)),
		]),
		none,
	);
}

/** @param {Context} c @param {string} text */
function say(c, text, kind = 'good') {
	c.state.said = { text, kind, at: Date.now() };
}

/** The queues that a delayed message would reach, or null if that is unknown. @param {Obj} x @param {Obj} m @returns {Promise<string[] | null>} */
async function destinations(x, m) {
	if (!isExchange(x)) return [x.name];

	const routesByKey = ['direct', 'fanout', 'topic'].includes(x.arguments['x-delayed-type']);
	const route = routesByKey ? await maybe('warren/route', { vhost: x.vhost, exchange: x.name, routing_key: m.routing_key }) : null;
	const isCertain = route && route.steps.every((/** @type {Obj} */ s) => s.destination_type !== 'exchange' && s.why !== 'mqtt-clients');
	return route && (route.queues.length || isCertain) ? route.queues : null;
}

/** @param {Context} c @param {Obj} holder @param {Obj} m */
function sending(c, holder, m) {
	const due = { time: zonedMoment(m.due) };
	return action(c, {
		key: `send ${m.position}`,
		label: t('Send now'),
		quiet: true,
		confirm: m.schedule ? t('This sends a further occurrence. The schedule stays.') : t('The message will not wait until {time}.', due),
		preview: async () => ({ queues: await destinations(holder, m) }),
		effects: ({ queues }) => queues?.length === 0 && h('b.bad', null, t('No binding matches its routing key, so no queue would receive it.')),
		run: async () => {
			const queues = await destinations(holder, m);
			await ask('POST', `${pathOf(holder)}/${m.position}/send`);

			if (!queues) say(c, t('Released the message that was due at {time}. The bindings of the exchange decide where it goes.', due));
			else if (queues.length) say(c, t('Sent the message that was due at {time} to {queues}.', { ...due, queues: queues.join(t(', ')) }));
			else say(c, t('No queue has received the message that was due at {time}: no binding matches its routing key.', due), 'bad');
		},
	});
}

/** @param {Context} c @param {Obj} holder @param {Obj} m */
const cancelling = (c, holder, m) =>
	removal(c, isExchange(holder) ? {} : keepingOfQueues([holder]), {
		key: `cancel ${m.position}`,
		label: t('Cancel message'),
		quiet: true,
		loses: m.schedule ? t('The message will be deleted, and will not recur.') : t('The message will be deleted without being delivered.'),
		run: async (send) => {
			await send('DELETE', `${pathOf(holder)}/${m.position}`);
			say(c, t('Cancelled the message that was due at {time}.', { time: zonedMoment(m.due) }));
		},
	});
