// Browses a queue without consuming: a list by position, and beside it the open message.

import { h } from './dom.js';
import { at, downloadLink, maybe } from './api.js';
import { link } from './address.js';
import { deathsOf, originOf, reasonName, timeOf } from './deaths.js';
import { editForm } from './edit.js';
import { examples } from './examples.js';
import { bytes, duration, exact, moment } from './format.js';
import { form, opener } from './form.js';
import { detail, preview } from './message.js';
import { actionsOn, listActions, oneMessage, progress } from './moves.js';
import { publishForm } from './publish.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./dom.js').Child} Child */

const pageSize = 50;

/** @param {Context} c @param {Obj} q */
export async function loadMessages(c, q) {
	const path = at`warren/queues/${q.vhost}/${q.name}/messages`;
	const { from, order, search, at: open } = c.query;
	const [list, message, moves] = await Promise.all([
		maybe(path, { from, order: order ?? 'oldest', count: pageSize, search }),
		open ? whole(c, `${path}/${encodeURIComponent(open)}`) : null,
		maybe('warren/moves'),
	]);
	if (message) message.queue_id ??= list?.queue_id; // of the queue that the message was read from
	return { list, message, moves: moves && moves.filter((/** @type {Obj} */ m) => m.vhost === q.vhost && m.queue === q.name) };
}

/** @param {Context} c @param {Obj} q @param {{list: Obj | null, message: Obj | null, moves: Obj[] | null}} data @returns {Child} */
export function showMessages(c, q, { list, message, moves }) {
	if (list) forgetEarlierQueue(c, list.queue_id);
	if (list && message && message.queue_id !== list.queue_id) message = c.state.messageAt = null;
	const publish = publishForm(q.vhost, '', q.name);
	const searching = Boolean(c.query.search);
	const none = !list?.items.length;
	const byTime = c.query.order === 'due';
	if (none && !searching && !byTime && !c.query.from) {
		return [
			h('div.tools', null, h('span.space'), opener(c, publish)),
			form(c, publish),
			edited(c),
			moves && progress(c, moves),
			(list || !q.messages) &&
				h(
					'div.empty',
					null,
					h('p', null, t('The queue is empty. This code publishes a message to it:')),
					examples(c, { queue: q.name, vhost: q.vhost }),
				),
		];
	}
	return [
		h(
			'div.tools',
			null,
			h(
				'span.filter',
				null,
				h('input', {
					type: 'search',
					value: c.query.search ?? '',
					placeholder: t('Search in keys, headers and bodies'),
					'aria-label': t('Search'),
					oninput: (/** @type {any} */ e) => c.set({ search: e.target.value, from: null, at: null }, true),
				}),
			),
			h(
				'span.choice',
				{ role: 'group', 'aria-label': t('Order') },
				[
					['oldest', t('Oldest first')],
					['newest', t('Newest first')],
					...(retries(q) || byTime ? [['due', t('By next attempt')]] : []),
				].map(([order, label]) =>
					h(
						'button',
						{
							type: 'button',
							'aria-pressed': String((c.query.order ?? 'oldest') === order),
							onclick: () => c.set({ order: order === 'oldest' ? null : order, from: null }),
						},
						label,
					),
				),
			),
			searching &&
				list &&
				h(
					'span.muted',
					{ role: 'status' },
					t('{n} found in {all} messages', { n: list.items.length + (list.next === null ? '' : '+'), all: exact(list.scanned) }),
				),
			h('span.space'),
			list?.items.some((/** @type {Obj} */ m) => originOf(m, q.name)) &&
				h('a', { href: link(['dead-letters'], { vhost: q.vhost, queue: q.name }) }, t('Group by origin and reason')),
			opener(c, publish),
		),
		form(c, publish),
		moves && list && (c.picked.size > 0 || !none) && listActions(c, q, list),
		edited(c),
		moves && progress(c, moves),
		none
			? h(
					'div.empty',
					null,
					!searching
						? byTime
							? t('No message is waiting for a retry.')
							: t('There are no more messages.')
						: !list || list.next === null
							? t('No message has “{text}” in its routing key, properties, headers or body. The search is case-sensitive.', { text: c.query.search })
							: t('No match in the {n} messages searched so far. The search is case-sensitive.', { n: exact(list.scanned) }),
				)
			: h('div.split', { class: message ? 'two' : '' }, rows(c, q, list.items), message && opened(c, q, message)),
		(c.query.from || (list && list.next !== null)) &&
			h(
				'nav.pages',
				null,
				h('button', { type: 'button', disabled: !c.query.from, onclick: () => c.set({ from: null }) }, t('First page')),
				h(
					'button',
					{ type: 'button', disabled: !list || list.next === null, onclick: () => c.set({ from: String(list?.next) }) },
					searching ? t('Continue search') : t('Next page'),
				),
			),
	];
}

/** @param {Context} c @param {Obj} q @param {Obj} m */
function opened(c, q, m) {
	const { buttons, forms } = actionsOn(c, q, oneMessage(c, q, m));
	const edit = editForm(c, q, m);
	const editing = c.query.open === edit.key;
	return detail(c, m, {
		title: t('Message {n}', { n: m.position }),
		close: () => c.set({ at: null, open: null }),
		download: downloadLink(at`warren/queues/${q.vhost}/${q.name}/messages/${m.position}`, '1'),
		actions: [!editing && h('div.buttons', null, buttons[0], opener(c, edit), buttons.slice(1)), forms, form(c, edit)],
		editing,
	});
}

/**
 * A queue that is declared again reuses positions, so the selection, drafts and open confirmations would apply to other messages.
 * @param {Context} c @param {string} id
 */
function forgetEarlierQueue(c, id) {
	const earlier = c.state.queueID ?? id;
	c.state.queueID = id;
	if (earlier === id) return;
	c.picked.clear();
	for (const key of Object.keys(c.acts)) delete c.acts[key];
	for (const key of Object.keys(c.forms)) if (key.startsWith('edit-')) delete c.forms[key];
}

/** The whole message is read once: it does not change. @param {Context} c @param {string} path */
async function whole(c, path) {
	if (c.state.messageAt !== path) Object.assign(c.state, { message: await maybe(path), messageAt: path });
	return c.state.message;
}

/** Whether messages wait before they are tried again. @param {Obj} q */
function retries(q) {
	const kind = q.effective_policy_definition?.['delayed-retry-type'] ?? q.arguments?.['x-delayed-retry-type'];
	return Boolean(kind) && kind !== 'disabled';
}

/** The state of a message that is not ready. @param {Obj} m @returns {string} */
function standing(m) {
	if (m.state === 'scheduled') return t('due in {time}', { time: duration(Math.max(0, m.due - Date.now())) });
	if (m.due > Date.now()) return t('next attempt in {time}', { time: duration(m.due - Date.now()) });
	/** @type {Record<string, string>} */
	const states = { unacknowledged: t('unacknowledged'), leaving: t('being removed'), waiting: t('waiting for a retry') };
	return states[m.state] ?? m.state;
}

/** The outcome of the last edit. @param {Context} c */
function edited(c) {
	const e = c.state.edited;
	const dismiss = () => {
		c.state.edited = null;
		c.redraw();
	};
	return (
		e &&
		h(
			'ul.moves',
			// The form's button is far below this line.
			{ key: `edited ${e.time}`, role: 'status', mounted: (/** @type {HTMLElement} */ dom) => dom.scrollIntoView({ block: 'nearest' }) },
			h(
				'li',
				null,
				h('time.muted', null, moment(e.time)),
				h('span', { class: e.duplicate ? 'warn' : '' }, e.text),
				h('button.quiet', { type: 'button', onclick: dismiss }, t('Dismiss')),
			),
		)
	);
}

// The keys work wherever the focus is, so the document passes them to the list, if there is one.
document.addEventListener('keydown', (e) => /** @type {any} */ (document.querySelector('.messages'))?.onkeys?.(e));

/** The arrow keys open the previous or next message, and Escape closes it. @param {Context} c @param {Obj[]} items @param {KeyboardEvent} e */
function keys(c, items, e) {
	const target = /** @type {Element} */ (e.target);
	if (e.defaultPrevented || e.altKey || e.ctrlKey || e.metaKey || target.closest('form, select, input:not([type=checkbox])')) return;
	const shown = /** @type {HTMLElement[]} */ ([...document.querySelectorAll('.messages .row')]);
	const index = items.findIndex((m) => String(m.position) === c.query.at);
	if (e.key === 'Escape' && c.query.at) {
		c.set({ at: null, open: null }, true);
		shown[index]?.focus();
		return;
	}
	const step = e.key === 'ArrowDown' ? 1 : e.key === 'ArrowUp' ? -1 : 0;
	const current = index >= 0 ? index : shown.findIndex((row) => row === target);
	if (!step || target.closest('pre') || (current < 0 && !c.query.at)) return;
	e.preventDefault();
	const next = Math.min(Math.max(current + step, 0), items.length - 1);
	c.set({ at: String(items[next].position), open: null }, true);
	shown[next].focus();
}

/** @param {Context} c @param {Obj} q @param {Obj[]} items */
function rows(c, q, items) {
	const dead = items.some((m) => deathsOf(m).length);
	const timed = dead || items.some((m) => m.properties?.timestamp);
	return h(
		'ol.messages',
		{ onkeys: (/** @type {KeyboardEvent} */ e) => keys(c, items, e) },
		h(
			'li.messages-head',
			{ key: 'head', 'aria-hidden': 'true' },
			h('span.position', null, '#'),
			timed && h('span.time', null, dead ? t('Time') : t('Timestamp')),
			dead && h('span.cause', null, t('Reason')),
			h('span.key', null, t('Routing key')),
			h('span.start-head', null, t('Body')),
			h('span.bytes', null, t('Size')),
		),
		items.map((m) => {
			const key = String(m.position);
			const on = c.query.at === key;
			const death = originOf(m, q.name) ?? deathsOf(m)[0];
			return h(
				'li',
				{ key, class: on ? 'on' : '' },
				h('input', {
					type: 'checkbox',
					checked: c.picked.has(key),
					'aria-label': t('Select message {n}', { n: key }),
					onchange: () => {
						if (!c.picked.delete(key)) c.picked.add(key);
						c.redraw();
					},
				}),
				h(
					'button.row',
					{ type: 'button', 'aria-expanded': String(on), onclick: () => c.set({ at: on ? null : key, open: null }) },
					h('span.position', null, key),
					timed && h('span.time', null, timeOf(dead ? death?.time : m.properties?.timestamp)),
					dead && h('span.cause', null, death ? t('{reason} in {queue}', { reason: reasonName(death.reason), queue: death.queue }) : '–'),
					h('span.key', null, m.routing_key || '–'),
					h('span.start', null, preview(m)),
					m.state !== 'ready' && h('span.mark', m.due ? { title: moment(m.due) } : null, standing(m)),
					h('small.bytes', null, bytes(m.payload_bytes)),
				),
			);
		}),
	);
}
