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
import { getOrRefusal } from './refusal.js';
import { keepVisible, pick } from './selection.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./dom.js').Child} Child */

const pageSize = 50;

/** @param {Context} c @param {Obj} q */
export async function loadMessages(c, q) {
	const path = at`warren/queues/${q.vhost}/${q.name}/messages`;
	const { from, order, at: open } = c.query;
	const filter = filterOf(c);
	const [list, message, moves] = await Promise.all([
		getOrRefusal(path, { from, order: order ?? 'oldest', count: pageSize, ...filter }),
		open ? whole(c, `${path}/${encodeURIComponent(open)}`) : null,
		maybe('warren/moves'),
	]);
	if (message) message.queue_id ??= list.queue_id; // of the queue that the message was read from
	return { list: { ...list, filter, from, order }, message, moves: moves && moves.filter((/** @type {Obj} */ m) => m.vhost === q.vhost && m.queue === q.name) };
}

/** A pasted text often has spaces around it. @param {Context} c */
const filterOf = ({ query }) => ({ search: query.search?.trim() || undefined, header: query.header?.trim() || undefined });

/**
 * @param {Context} c @param {Obj} q
 * @param {{list: Obj, message: Obj | null, moves: Obj[] | null}} data list has the parameters for which it was read
 * @returns {Child}
 */
export function showMessages(c, q, { list, message, moves }) {
	if (list.queue_id) forgetEarlierQueue(c, list.queue_id);
	if (message && message.queue_id !== list.queue_id) message = c.state.messageAt = null;

	/** @type {Obj[]} */
	const items = list.items ?? [];
	const isSearching = JSON.stringify(list.filter) !== JSON.stringify(filterOf(c));
	keepVisible(c, items.map((m) => String(m.position)));

	const publish = publishForm(q.vhost, '', q.name);
	const isWholeQueue = !list.filter.search && !list.filter.header && list.order !== 'due' && !list.from;
	if (!items.length && isWholeQueue && !isSearching) {
		return [
			h('div.tools', null, h('span.space'), opener(c, publish)),
			form(c, publish),
			edited(c),
			moves && progress(c, moves),
			h('div.empty', null, list.refused ?? [h('p', null, t('The queue is empty. This code publishes a message to it:')), examples(c, { queue: q.name, vhost: q.vhost })]),
		];
	}

	const shown = items.length ? h('div.split', { class: message ? 'two' : '' }, rows(c, q, items), message && opened(c, q, message)) : h('div.empty', null, whyNone(list));
	return [
		tools(c, q, isSearching || list.refused ? null : list, opener(c, publish)),
		form(c, publish),
		moves && items.length > 0 && !isSearching && listActions(c, q, list),
		edited(c),
		moves && progress(c, moves),
		isSearching ? h('div.empty', { role: 'status' }, t('Searching…')) : [shown, pages(c, list)],
	];
}

/** @param {Obj} list */
function whyNone({ refused, filter: { search, header }, order, next, scanned }) {
	if (refused) return refused;
	if (!search && !header) return order === 'due' ? t('No message is waiting for a retry.') : t('There are no more messages.');
	if (next !== null) return t('No match in the {n} messages searched so far. The search is case-sensitive.', { n: exact(scanned) });
	if (header) return search ? t('No message has both the header {header} and the text “{text}”.', { header, text: search }) : t('No message has the header {header}.', { header });
	return t('No message has “{text}” in its routing key, properties, headers or body. The search is case-sensitive.', { text: search });
}

/** @param {Context} c @param {Obj} q @param {Obj | null} list null while there is no result @param {Child} publish */
function tools(c, q, list, publish) {
	/** @param {string} name @param {string} label @param {string} placeholder */
	const input = (name, label, placeholder) => {
		const oninput = (/** @type {any} */ e) => c.set({ [name]: e.target.value, from: null, at: null }, true);
		return h('span.filter', null, h('input', { type: 'search', name, value: c.query[name] ?? '', placeholder, 'aria-label': label, oninput }));
	};
	/** @param {string[]} choice */
	const orderButton = ([order, label]) => {
		const onclick = () => c.set({ order: order === 'oldest' ? null : order, from: null });
		return h('button', { type: 'button', 'aria-pressed': String((c.query.order ?? 'oldest') === order), onclick }, label);
	};
	const orders = [['oldest', t('Oldest first')], ['newest', t('Newest first')], ...(retries(q) || c.query.order === 'due' ? [['due', t('By next attempt')]] : [])];

	return h(
		'div.tools',
		null,
		input('search', t('Search'), t('Search in keys, headers and bodies')),
		input('header', t('Header'), t('Header, as name=value')),
		h('span.choice', { role: 'group', 'aria-label': t('Order') }, orders.map(orderButton)),
		(list?.filter.search || list?.filter.header) &&
			h('span.muted', { role: 'status' }, t('{n} found in {all} messages', { n: list.items.length + (list.next === null ? '' : '+'), all: exact(list.scanned) })),
		h('span.space'),
		list?.items.some((/** @type {Obj} */ m) => originOf(m, q.name)) &&
			h('a', { href: link(['dead-letters'], { vhost: q.vhost, queue: q.name }) }, t('Group by origin and reason')),
		publish,
	);
}

/** @param {Context} c @param {Obj} list */
const pages = (c, { from, next = null, filter }) =>
	(from || next !== null) &&
	h(
		'nav.pages',
		null,
		h('button', { type: 'button', disabled: !from, onclick: () => c.set({ from: null }) }, t('First page')),
		h('button', { type: 'button', disabled: next === null, onclick: () => c.set({ from: String(next) }) }, filter.search || filter.header ? t('Continue search') : t('Next page')),
	);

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
	for (const key of Object.keys(c.forms)) if (/^(edit|move)-/.test(key)) delete c.forms[key];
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
					onchange: () => pick(c, [key], !c.picked.has(key)),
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
