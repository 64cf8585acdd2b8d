// The events of the timeline: as a table, as marks on charts, and as a line in the overview.

import { h } from './dom.js';
import { get } from './api.js';
import { link } from './address.js';
import { duration, exact, moment } from './format.js';
import { colour, findingText } from './health.js';
import { small } from './rows.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {Obj & import('./health.js').Phrase} Entry */
/** @typedef {{events: Entry[], more: number, omitted: string[], temporary?: number, since?: number, until?: number}} Listing */

const refreshMs = 14_000;

/**
 * Reads the events of the last day into c.state.events. A view does not wait for them, and keeps them in an outage.
 * @param {Context} c
 * @param {Record<string, string>} query
 */
export function refreshEvents(c, query) {
	const s = c.state;
	const key = JSON.stringify(query);
	if (s.eventsKey === key && Date.now() - s.eventsAt < refreshMs) return;
	if (s.eventsKey !== key) s.events = null;
	Object.assign(s, { eventsKey: key, eventsAt: Date.now() });
	get('warren/timeline', query).then(
		(listing) => {
			if (s.eventsKey !== key) return;
			s.events = listing;
			c.redraw();
		},
		() => null,
	);
}

/** @param {Context} c @returns {import('./chart.js').Mark[]} */
export function marks(c) {
	/** @type {Entry[]} */
	const all = c.state.events?.events ?? [];
	return all.map((e) => ({ from: e.begin, to: e.state === 'ongoing' ? Infinity : e.end, colour: colour(e.level), text: findingText(e) }));
}

/** Names the latest of the worst incidents. The line is always there, so that it moves nothing. @param {Context} c */
export function recentIncidents(c) {
	/** @type {Listing | null} */
	const listing = c.state.events;
	const latest = [...(listing?.events ?? [])].reverse();
	const critical = latest.filter((e) => e.level === 'critical');
	const worst = critical.find((e) => e.kind === 'outage') ?? critical[0] ?? latest[0]; // an outage causes other incidents
	if (!listing || !worst) return h('p.todo.incidents', { key: 'incidents' }, listing && t('No incidents in the last 24 hours.'));
	const count = t('{n} {n|incident|incidents} in the last 24 hours', { n: exact(latest.length + listing.more) });
	return h(
		'p.todo.incidents',
		{ key: 'incidents' },
		h('a', { href: link(['timeline'], { show: 'incidents' }) }, count),
		` · ${moment(worst.begin)} ${findingText(worst)}`,
	);
}

/** @returns {Record<string, string>} */
export const kindNames = () => ({
	node: t('Nodes'),
	outage: t('Outages'),
	alarm: t('Alarms'),
	finding: t('Findings'),
	consumers: t('Consumers'),
	dropped: t('Dropped messages'),
	queue_deleted: t('Deleted queues'),
	erased: t('Erased early'),
	change: t('Changes'),
	client_error: t('Client errors'),
});

/** @param {Entry} e */
function lasted(e) {
	if (e.state === 'ongoing') return t('ongoing');
	if (e.state === 'end_unknown') return t('at least {time}', { time: duration(e.end - e.begin) });
	return e.end - e.begin >= 1000 && duration(e.end - e.begin);
}

/** @param {Entry} e */
function description(e) {
	const hasRecords = e.kind === 'dropped' && e.object_type === 'queue' && e.count !== e.unrecorded;
	const others = e.kind === 'change' && e.count > 1 && t('and {n} more', { n: e.count - 1 });
	const notes = [others, e.vhost && e.vhost !== '/' && t('vhost {name}', { name: e.vhost }), e.detail, e.via && `${e.via} ${e.address ?? ''}`];
	return h(
		'span.long',
		null,
		findingText(e),
		' ',
		hasRecords && h('a', { href: link(['find-message'], { vhost: e.vhost, queue: e.object }) }, t('Show their IDs')),
		h('small', null, notes.filter(Boolean).join(' · ')),
	);
}

/** The events, the latest first. @param {Listing} listing */
export function eventTable({ events, more, omitted }) {
	/** @type {Record<string, string>} */
	const levels = { critical: t('Critical'), warning: t('Warning'), notice: t('Notice') };
	const rows = events.map((e) => [
		h('span.state', null, h('span', { class: `dot ${colour(e.level)}`, role: 'img', 'aria-label': levels[e.level] }), moment(e.begin)),
		lasted(e),
		description(e),
	]);
	const kinds = omitted.map((kind) => kindNames()[kind] ?? kind).join(', ');
	return [
		more > 0 && h('p.muted', null, t('Older events of the most frequent kinds are not shown: {n}.', { n: exact(more) })),
		kinds && h('p.muted', null, t('There were too many events of these kinds to keep them all: {kinds}.', { kinds })),
		h('div.events', null, small([t('Time'), t('Duration'), t('Event')], rows.reverse(), t('No events match.'))),
	];
}
