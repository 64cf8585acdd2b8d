// A queue's messages, counted by the value of a header. Each row leads to those messages.

import { h } from './dom.js';
import { at } from './api.js';
import { here, link } from './address.js';
import { declaredOf } from './arguments.js';
import { form } from './form.js';
import { amount, moment } from './format.js';
import { getOrRefusal } from './refusal.js';
import { small } from './rows.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

const valuesMax = 100;

/** A count reads the whole queue, so the page's updates do not repeat it. @param {Context} c @param {Obj} q */
export async function loadCounts(c, q) {
	const { by } = c.query;
	if (!by) return null;

	if (c.state.counts?.by !== by) c.state.counts = { by, at: Date.now(), read: getOrRefusal(at`warren/queues/${q.vhost}/${q.name}/counts`, { by, count: valuesMax }) };
	const { at: time, read } = c.state.counts;
	try {
		return { ...(await read), by, time };
	} catch (e) {
		delete c.state.counts;
		throw e;
	}
}

/** @param {Context} c @param {Obj} q @param {Obj | null} counts */
export const showCounts = (c, q, counts) => [
	form(c, {
		key: 'count',
		open: t('Count messages'),
		always: true,
		silent: true,
		values: { by: c.query.by ?? declaredOf(q)['group-header'] },
		fields: [{ name: 'by', label: t('Name of a header'), needed: true, help: t('A count reads all messages of the queue.') }],
		run: async (v) => {
			delete c.state.counts;
			c.set({ by: v.by.trim() });
		},
	}),
	c.loading ? h('p.muted', { role: 'status' }, t('Counting…')) : counts && (counts.refused ? h('p.bad', null, counts.refused) : countTable(counts)),
];

/** @param {Obj} counts */
function countTable({ by, time, items, others }) {
	const numbers = (/** @type {Obj} */ x) => [x.messages_ready, x.messages_unacknowledged, x.messages_scheduled].map((n) => amount(n));
	const rows = items.map((/** @type {Obj} */ x) => [
		x.value === '' ? h('span.muted', null, t('without this header')) : h('a', { href: link(here().path, { header: `${by}=${x.value}` }) }, x.value),
		...numbers(x),
	]);
	if (others.messages + others.messages_scheduled > 0) rows.push([h('span.muted', null, t('all other values')), ...numbers(others)]);

	return h(
		'section.counts',
		{ key: 'counts' },
		small([by, t('Ready'), t('Unacked'), t('Scheduled')], rows, t('The queue is empty.')),
		h('p.muted', null, t('Counted at {time}.', { time: moment(time) })),
	);
}
