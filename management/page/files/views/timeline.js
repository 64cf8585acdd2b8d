// What has happened in the last week.

import { h } from '../dom.js';
import { get } from '../api.js';
import { eventTable, kindNames } from '../events.js';
import { readAndKeep } from '../lastknown.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */

export const title = () => t('Timeline');

/** @type {import('../lastknown.js').Source} */
const source = {
	subject: ({ query: q }) => ['timeline', q.vhost, q.queue, q.since, q.show],
	read: ({ query: q }) => {
		const selection = q.show === 'incidents' ? { incidents: true } : { kind: q.show };
		return get('warren/timeline', { vhost: q.vhost, queue: q.queue, since: q.since, limit: 500, ...selection });
	},
};

/** @param {Context} c */
export const load = (c) => readAndKeep(c, source);

/** @param {Context} c @param {import('../events.js').Listing} listing */
export function show(c, listing) {
	const { since = '24h', show: shown = '', queue = '' } = c.query;
	const selections = Object.entries({ '': t('All events'), incidents: t('Incidents'), ...kindNames() });
	const periods = Object.entries({ '1h': `1 ${t('h')}`, '12h': `12 ${t('h')}`, '24h': `24 ${t('h')}`, '7d': t('1 week') });
	return [
		h('h1', null, t('Timeline')),
		h(
			'div.tools',
			null,
			h(
				'select',
				{ 'aria-label': t('Event'), value: shown, onchange: (/** @type {any} */ e) => c.set({ show: e.target.value }) },
				selections.map(([value, name]) => h('option', { value, selected: value === shown }, name)),
			),
			h(
				'span.filter',
				null,
				h('input', {
					type: 'search',
					value: queue,
					placeholder: t('Full name of a queue'),
					'aria-label': t('Queue'),
					oninput: (/** @type {any} */ e) => c.set({ queue: e.target.value }, true),
				}),
			),
			h('span.space'),
			h(
				'div.choice',
				{ role: 'group', 'aria-label': t('Time range') },
				periods.map(([age, name]) => h('button', { type: 'button', 'aria-pressed': String(age === since), onclick: () => c.set({ since: age }) }, name)),
			),
		),
		eventTable(listing),
	];
}
