// The live tail of a queue or an exchange. It polls by itself, and only while it is visible and not paused.

import { h } from './dom.js';
import { at, get, Refusal } from './api.js';
import { bytes, exact, moment } from './format.js';
import { detail, preview } from './message.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./dom.js').Child} Child */

/** @typedef {{id: number, time: number, message?: Obj, skipped?: number, resumed?: string[]}} Row a message, or a note about missing ones */

/**
 * @typedef {object} Tail
 * @property {string} path
 * @property {{routing_key: string, search: string}} filter
 * @property {string} cursor
 * @property {boolean} live whether a poll with this filter has succeeded
 * @property {boolean} polling whether a poll is scheduled or in flight
 * @property {Row[]} rows the newest first
 * @property {number} lastId
 * @property {number} received
 * @property {number} skipped
 * @property {Obj[]} gaps the nodes that are not observed
 * @property {Refusal | null} error
 * @property {Row | null} open
 * @property {Element | null} element
 */

const pollMs = 500;
const retryMs = 2000;
const rowsMax = 200;

/** The fields of a Tail that a new filter or a restart resets. */
const empty = () => ({ live: false, rows: [], received: 0, skipped: 0, gaps: [], error: null, open: null });

/** @param {Context} c */
const paused = (c) => Boolean(c.query.paused) || c.paused;

/** A refusal ends a tail, and an outage does not. @param {Tail} s */
const ended = (s) => s.error !== null && s.error.status >= 400 && s.error.status < 500;

/**
 * Draws the tail, and starts it if necessary.
 * @param {Context} c
 * @param {'queue' | 'exchange'} kind
 * @param {Obj} subject
 * @returns {Child}
 */
export function liveTail(c, kind, subject) {
	const filter = { routing_key: c.query.key ?? '', search: c.query.search ?? '' };
	const path = at`warren/${`${kind}s`}/${subject.vhost}/${subject.name}/tail`;
	/** @type {Tail} */
	const s = (c.state.tail ??= { path, filter, cursor: '', polling: false, lastId: 0, element: null, ...empty() });
	if (filter.routing_key !== s.filter.routing_key || filter.search !== s.filter.search) Object.assign(s, empty(), { filter });
	if (!s.polling && !ended(s) && !paused(c) && !document.hidden) schedule(c, s, 0);
	const { open } = s;
	return h(
		'div.tail',
		{ key: 'tail', mounted: (/** @type {Element} */ element) => (s.element = element) },
		tools(c, s),
		notices(c, s),
		s.rows.length === 0
			? !s.error && h('div.empty', null, h('p', null, waiting(c, kind, s)))
			: h(
					'div.split',
					{ class: open ? 'two' : '' },
					h('ol.messages', null, s.rows.map((row) => (row.message ? messageRow(c, s, row, row.message) : noteRow(row)))),
					open?.message && opened(c, s, open.message),
				),
	);
}

/** @param {Context} c @param {Tail} s @param {number} ms */
function schedule(c, s, ms) {
	s.polling = true;
	setTimeout(() => poll(c, s), ms);
}

/** @param {Context} c @param {Tail} s */
async function poll(c, s) {
	const { filter, cursor } = s;
	const left = !s.element?.isConnected;
	if (left || paused(c) || document.hidden) {
		s.polling = false; // the next draw resumes
		if (left && cursor) {
			Object.assign(s, empty(), { cursor: '' });
			await get(s.path, { ...filter, cursor, close: true }).catch(() => null); // after a failure, the lease closes the tail
		}
		return;
	}
	let changed = true;
	try {
		const response = await get(s.path, { ...filter, cursor });
		s.cursor = response.cursor;
		if (filter === s.filter) changed = accept(s, response);
	} catch (error) {
		if (filter === s.filter) s.error = error instanceof Refusal ? error : new Refusal(0, String(error));
	}
	if (ended(s)) s.polling = false;
	else schedule(c, s, s.error ? retryMs : pollMs);
	if (changed) c.redraw();
}

/** Adds the result of a poll, and reports whether the display changes. @param {Tail} s @param {Obj} response */
function accept(s, { items, skipped, gaps: all }) {
	const gaps = all.filter((/** @type {Obj} */ g) => g.reason !== 'interrupted');
	const resumed = s.live ? all.filter((/** @type {Obj} */ g) => !gaps.includes(g)).map((/** @type {Obj} */ g) => g.node) : [];
	/** @type {Row[]} */
	const rows = [
		...(resumed.length > 0 ? [{ time: Date.now(), resumed }] : []),
		...items.map((/** @type {Obj} */ message) => ({ time: message.time, message })),
		...(skipped > 0 ? [{ time: Date.now(), skipped }] : []),
	].map((row) => ({ ...row, id: ++s.lastId }));
	const changed = rows.length > 0 || !s.live || s.error !== null || JSON.stringify(gaps) !== JSON.stringify(s.gaps);
	s.rows = [...rows.reverse(), ...s.rows].slice(0, rowsMax);
	Object.assign(s, { live: true, error: null, gaps, received: s.received + items.length, skipped: s.skipped + skipped });
	return changed;
}

/** @param {Context} c @param {Tail} s */
function tools(c, s) {
	/** @param {string} name @param {string} label @param {string} placeholder */
	const field = (name, label, placeholder) =>
		h(
			'span.filter',
			null,
			h('input', {
				type: 'search',
				name,
				value: c.query[name] ?? '',
				placeholder,
				'aria-label': label,
				oninput: (/** @type {any} */ e) => c.set({ [name]: e.target.value }, true),
			}),
		);
	const [colour, state] = status(c, s);
	return h(
		'div.tools',
		null,
		field('key', t('Routing key pattern'), t('Routing key, such as order.#')),
		field('search', t('Search'), t('Text in key, headers or body')),
		h('span.space'),
		h('span.state', { role: 'status' }, h('span.dot', { class: colour }), state),
		s.live &&
			h('span.muted', null, t('{n} received', { n: exact(s.received) }), s.skipped > 0 && [t(', '), t('{n} skipped', { n: exact(s.skipped) })]),
		h(
			'button',
			{ type: 'button', disabled: ended(s) || c.paused, onclick: () => c.set({ paused: c.query.paused ? null : '1' }, true) },
			c.query.paused ? t('Resume') : t('Pause'),
		),
	);
}

/** @param {Context} c @param {Tail} s @returns {[string, string]} */
function status(c, s) {
	if (ended(s)) return ['red', t('Ended')];
	if (paused(c)) return ['', t('Paused')];
	if (s.error || !s.live) return [s.error ? 'amber' : '', t('Connecting')];
	return s.gaps.length > 0 ? ['amber', t('Incomplete')] : ['green', t('Live')];
}

/** @param {Context} c @param {Tail} s */
function notices(c, s) {
	const restart = () => {
		Object.assign(s, empty(), { cursor: '' });
		c.redraw();
	};
	if (s.error) {
		return h(
			'p.tail-notice',
			{ role: 'alert', class: ended(s) ? 'bad' : 'warn' },
			h('span', null, s.error.message),
			ended(s) && h('button', { type: 'button', onclick: restart }, t('Start a new tail')),
		);
	}
	return s.gaps.map((g) => {
		/** @type {Record<string, string>} */
		const texts = {
			limit: t('{node} has too many live tails. The tail omits its messages until one is closed.', g),
		};
		return h('p.tail-notice.warn', { key: g.node }, texts[g.reason] ?? t('{node} is unreachable. The tail omits its messages.', g));
	});
}

/** @param {Context} c @param {'queue' | 'exchange'} kind @param {Tail} s */
function waiting(c, kind, s) {
	if (paused(c)) return t('The tail is paused.');
	if (s.filter.routing_key || s.filter.search) return t('Waiting for a message that matches the filter. The search covers the first 8 KiB of each body.');
	return kind === 'queue'
		? t('New messages appear here as they enter the queue. The tail does not consume them.')
		: t('New messages appear here as they pass the exchange, including unroutable ones.');
}

/** @param {Context} c @param {Tail} s @param {Row} row @param {Obj} m */
function messageRow(c, s, row, m) {
	const on = s.open === row;
	const toggle = () => {
		s.open = on ? null : row;
		c.redraw();
	};
	return h(
		'li',
		{ key: row.id, class: on ? 'on' : '' },
		h(
			'button.row',
			{ type: 'button', 'aria-expanded': String(on), onclick: toggle },
			h('time', null, moment(row.time)),
			h('span.key', null, m.routing_key || m.exchange || '–'),
			h('span.start', null, preview(m)),
			m.state === 'unroutable' && h('span.mark.bad', null, t('unroutable')),
			m.state === 'alternate' && h('span.mark.warn', null, t('to alternate exchange')),
			m.state === 'delayed' && h('span.mark', null, t('delayed')),
			m.deaths.length > 0 && h('span.mark.warn', null, t('dead letter')),
			h('small.bytes', null, bytes(m.payload_bytes)),
		),
	);
}

/** @param {Row} row */
function noteRow({ id, time, skipped, resumed = [] }) {
	return h(
		'li.tail-note',
		{ key: id },
		h('time', null, moment(time)),
		skipped
			? t('Messages arrive too fast: {n} skipped. Filter by routing key to select fewer.', { n: exact(skipped) })
			: t('The tail resumed on {nodes}. It omits the messages from the interruption.', { nodes: resumed.join(t(', ')) }),
	);
}

/** @param {Context} c @param {Tail} s @param {Obj} m */
function opened(c, s, m) {
	return detail(c, m, {
		title: t('Message at {time} on {node}', { time: moment(m.time), node: m.node }),
		note: m.properties_omitted && t('The properties exceed 16 KiB and are not shown.'),
		close: () => {
			s.open = null;
			c.redraw();
		},
	});
}
