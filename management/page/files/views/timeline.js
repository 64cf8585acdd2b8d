// What has happened: incidents, changes and clients' errors.

import { h } from '../dom.js';
import { get } from '../api.js';
import { eventTable, kindNames } from '../events.js';
import { exact, moment, zone } from '../format.js';
import { findingText } from '../health.js';
import { readAndKeep } from '../lastknown.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */

export const title = () => t('Timeline');

/** @type {import('../lastknown.js').Source} */
const source = {
	subject: ({ query: q }) => ['timeline', q.vhost, q.queue, q.since, q.until, q.show, q.temporary, Boolean(q.name)],
	read: ({ query: q }) => {
		const selection = q.show === 'incidents' ? { incidents: true } : { kind: q.show };
		const since = q.since === 'all' ? '1970-01-01' : q.since; // the latest changes can be older than a week
		const limit = q.name ? 5000 : 500; // the page applies the filter itself
		return get('warren/timeline', { vhost: q.vhost, queue: q.queue, since, until: q.until, temporary: q.temporary, limit, ...selection });
	},
};

/** @param {Context} c */
export const load = (c) => readAndKeep(c, source);

/** @param {Context} c @param {import('../events.js').Listing} listing */
export function show(c, listing) {
	const { since = '24h', show: shown = '', name: wanted = '' } = c.query;
	const selections = Object.entries({ '': t('All events'), incidents: t('Incidents'), ...kindNames() });
	const periods = Object.entries({ '1h': `1 ${t('h')}`, '12h': `12 ${t('h')}`, '24h': `24 ${t('h')}`, '7d': t('1 week'), all: t('All') });
	/** @param {string} name @param {string} label */
	const filter = (name, label) => {
		const oninput = (/** @type {any} */ e) => c.set({ [name]: e.target.value }, true);
		return h('span.filter', null, h('input', { type: 'search', name, value: c.query[name] ?? '', placeholder: label, 'aria-label': label, oninput }));
	};
	const matches = (/** @type {import('../events.js').Entry} */ e) =>
		[e.user, e.action ?? e.reason, e.object, findingText(e), e.detail].join(' ').toLowerCase().includes(wanted.toLowerCase());
	const period = { since: moment(listing.since ?? 0), until: listing.until ? moment(listing.until) : t('now') };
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
			filter('queue', t('Full name of a queue')),
			filter('name', t('Filter by user or text')),
			h('span.space'),
			h(
				'div.choice',
				{ role: 'group', 'aria-label': t('Time range') },
				periods.map(([age, name]) => h('button', { type: 'button', 'aria-pressed': String(age === since), onclick: () => c.set({ since: age, until: null }) }, name)),
			),
		),
		h('p.muted', null, Boolean(listing.since) && [t('From {since} to {until}.', period), ' '], t('Times are in {zone}.', { zone: zone() })),
		Boolean(listing.temporary) &&
			h(
				'p.muted',
				null,
				t('Routine events of temporary queues are not shown: {n}.', { n: exact(listing.temporary ?? 0) }),
				' ',
				h('button', { type: 'button', onclick: () => c.set({ temporary: 'true' }) }, t('Show them')),
			),
		eventTable({ ...listing, events: listing.events.filter(matches) }),
	];
}
