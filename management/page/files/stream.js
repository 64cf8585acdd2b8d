// The parts of a queue's view that only a stream has: its figures, its readers, and its messages by offset or time.

import { h } from './dom.js';
import { at, get } from './api.js';
import { link } from './address.js';
import { amount, bytes, duration, exact, moment, size, zone, zoneName } from './format.js';
import { form, opener } from './form.js';
import { detail, preview } from './message.js';
import { publishForm } from './publish.js';
import { perSecond } from './queuestate.js';
import { why } from './refusal.js';
import { small } from './rows.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

const pageSize = 50;
const rowsMax = 200;

/** @param {Obj} q */
export const isStream = (q) => q.type === 'stream';

/** Counts the retained messages at and after an offset. @param {Obj} q @param {number} offset */
function messagesFrom(q, offset) {
	const start = Math.max(offset, q.first_offset);
	let count = Math.max(0, q.next_offset - start);
	for (const gap of q.offset_gaps ?? []) count -= Math.max(0, gap.to - Math.max(gap.from, start));
	return count;
}

/** Returns the start of the page that ends before an offset. @param {Obj} q @param {number} end */
function earlierPage(q, end) {
	let start = end - pageSize;
	for (const gap of q.offset_gaps ?? []) {
		if (start < gap.to && gap.to <= end) start -= gap.to - gap.from;
	}
	return Math.max(0, start);
}

/** The age of the oldest retained message, or null if there is none. @param {Obj} q */
export function streamAge(q) {
	if (q.messages === undefined) return amount(undefined);
	return q.messages ? h('span.number', null, duration(Date.now() - q.first_timestamp)) : null;
}

/** @param {Obj} q @returns {[string, import('./dom.js').Child][]} */
export function streamFigures(q) {
	const none = q.messages === undefined ? amount(undefined) : h('span.muted', null, t('none'));
	return [
		[t('Messages'), amount(q.messages)],
		[t('In'), perSecond(q, 'publish')],
		[t('Out'), perSecond(q, 'deliver_get')],
		[t('Size'), size(q.message_bytes)],
		[t('Oldest message'), streamAge(q) ?? none],
		[t('Offsets'), q.messages ? h('span.number', null, `${exact(q.first_offset)} – ${exact(q.next_offset - 1)}`) : none],
		[t('Segments'), amount(q.segments)],
		[t('Readers'), amount(q.consumers)],
	];
}

/** An outage of the stream's group also replaces only its own part of the view. @type {typeof get} */
const orRefusal = (path, query) => get(path, query).catch((error) => ({ refusal: why(error) }));

/** @param {Context} _ @param {Obj} q */
export async function loadReaders(_, q) {
	const [readers, tracking] = await Promise.all([
		get(at`warren/streams/${q.vhost}/${q.name}/readers`, { sort: 'lag', sort_reverse: true, page: 1, page_size: rowsMax }),
		orRefusal(at`stream/${q.vhost}/${q.name}/tracking`, { type: 'offset' }),
	]);
	return { readers, tracking };
}

/** @param {Context} _ @param {Obj} q @param {{readers: Obj, tracking: Obj}} data */
export function showReaders(_, q, { readers, tracking }) {
	const stored = Object.entries(tracking.offsets ?? {});
	const cut = (/** @type {number} */ all) => all > rowsMax && h('p.muted', null, t('{n} of {all} are shown.', { n: rowsMax, all: exact(all) }));
	const after = (/** @type {any} */ offset) => messagesFrom(q, Number(offset) + 1);
	return [
		small(
			[t('Name'), t('Connection'), t('Protocol'), t('Next offset'), t('Lag')],
			readers.items.map((/** @type {Obj} */ r) => [
				r.name || '–',
				r.connection ? h('a', { href: link(['connections', r.connection]) }, r.connection) : '–',
				r.protocol,
				r.active ? exact(r.next_offset) : h('span.muted', null, t('standby')),
				amount(r.lag),
			]),
			t('This stream has no readers.'),
		),
		cut(readers.total_count),
		h('h2', null, t('Stored offsets')),
		tracking.refusal
			? h('p.muted', null, tracking.refusal)
			: small(
					[t('Name'), t('Offset'), t('Later messages')],
					stored.slice(0, rowsMax).map(([name, offset]) => [name, exact(offset), amount(after(offset))]),
					t('No offset is stored.'),
				),
		cut(stored.length),
	];
}

/** @param {Context} c @param {Obj} q */
export function loadStream(c, q) {
	const { offset, time } = c.query;
	return orRefusal(at`warren/streams/${q.vhost}/${q.name}/messages`, { offset, time, count: pageSize });
}

/** @param {Context} c @param {Obj} q @param {Obj} page */
export function showStream(c, q, page) {
	/** @param {{offset?: string, time?: string}} start */
	const go = (start) => c.set({ offset: null, time: null, at: null, ...start });
	/** @type {Obj[]} */
	const items = page.items ?? [];
	const open = items.find((m) => String(m.offset) === c.query.at);
	const from = items[0]?.offset ?? q.next_offset;
	const publish = publishForm(q.vhost, '', q.name);
	const seek = seekForm(q, go);
	/** @param {string} label @param {boolean} possible @param {{offset?: string}} start */
	const step = (label, possible, start) => h('button', { type: 'button', disabled: !possible, onclick: () => go(start) }, label);
	return [
		h(
			'div.tools',
			null,
			step(t('Oldest'), from > q.first_offset, { offset: '0' }),
			step(t('Earlier'), from > q.first_offset, { offset: String(earlierPage(q, from)) }),
			step(t('Later'), Boolean(page.next), { offset: String(page.next) }),
			step(t('Newest'), Boolean(c.query.offset || c.query.time), {}),
			opener(c, seek),
			h('span.space'),
			opener(c, publish),
		),
		form(c, seek),
		form(c, publish),
		items.length === 0
			? h('div.empty', null, page.refusal ?? (q.messages === 0 ? t('The stream is empty.') : t('There are no more messages.')))
			: h(
					'div.split',
					{ class: open ? 'two' : '' },
					rows(c, items),
					open && detail(c, open, { title: t('Message {n}', { n: open.offset }), close: () => c.set({ at: null }) }),
				),
	];
}

/** @param {Obj} q @param {(start: {offset: string}) => void} go @returns {import('./form.js').Form} */
function seekForm(q, go) {
	return {
		key: 'seek',
		open: t('Go to offset or time'),
		submit: t('Show messages'),
		minor: true,
		silent: true,
		fields: [{ name: 'start', label: t('Offset or local time'), needed: true, help: `${t('For example 1200, 2026-05-17 14:30 or 90min ago')}${t('.')} ${t('Times are in {zone}.', { zone: zone() })}` }],
		run: async (v) => {
			const text = v.start.trim();
			const start = /^[\d.,_' ]+$/.test(text) ? { offset: text } : { time: text, zone: zoneName() };

			// The address gets the offset, because an age such as 90min would move on.
			const { items } = await get(at`warren/streams/${q.vhost}/${q.name}/messages`, { ...start, count: 1 });
			go({ offset: String(items[0]?.offset ?? q.next_offset) });
		},
	};
}

/** @param {Context} c @param {Obj[]} items */
function rows(c, items) {
	return h(
		'ol.messages.stream-messages',
		null,
		h(
			'li.messages-head',
			{ key: 'head', 'aria-hidden': 'true' },
			h('span.position', null, t('Offset')),
			h('span.time', null, t('Time')),
			h('span.key', null, t('Routing key')),
			h('span.start-head', null, t('Body')),
			h('span.bytes', null, t('Size')),
		),
		items.map((m) => {
			const key = String(m.offset);
			const on = c.query.at === key;
			// Opening a message fixes the page, which would otherwise follow the newest messages.
			const stay = c.query.time ? null : String(items[0].offset);
			return h(
				'li',
				{ key, class: on ? 'on' : '' },
				h(
					'button.row',
					{ type: 'button', 'aria-expanded': String(on), onclick: () => c.set({ at: on ? null : key, offset: stay }) },
					h('span.position', null, key),
					h('span.time', null, moment(m.time)),
					h('span.key', null, m.routing_key || '–'),
					h('span.start', null, preview(m)),
					h('small.bytes', null, bytes(m.payload_bytes)),
				),
			);
		}),
	);
}
