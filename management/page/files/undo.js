// The offer to undo a removal, and the outcome of an undo. The offer stands above every view until it
// is dismissed or replaced.

import { h } from './dom.js';
import { ask, at, get, Refusal } from './api.js';
import { link } from './address.js';
import { announce, isAnnounced } from './announcement.js';
import { exact } from './format.js';
import { explain } from './undorefusal.js';
import { t } from './texts.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {{to?: string, force?: boolean, join_vhost?: boolean}} Options */

/**
 * An entry of the trash, and what has come of its undo.
 * @typedef {object} Item
 * @property {Obj} entry
 * @property {Options} options of the latest attempt
 * @property {Obj} [result]
 * @property {ReturnType<typeof explain>} [refusal]
 * @property {string} [typed] the name of another queue
 */

/** @typedef {{items: Item[], busy: boolean, endedIn?: Context, content: import('./announcement.js').Content}} Offer */

/** The pauses before each look at new entries. A policy and a deletion of messages fill theirs after the response. */
const pausesMs = [0, 300, 700, 1500, 3000, 5000];

/** The pause between two looks at a running undo. */
const followMs = 1000;

/** Counts the offers. An entry that appears late must not replace a newer offer. */
let offers = 0;

const pause = (/** @type {number} */ ms) => new Promise((done) => setTimeout(done, ms));

/** Returns null if the trash does not have the entry, and undefined if that is unknown. @param {string} id @returns {Promise<Obj | null | undefined>} */
const find = (id) => get(at`warren/trash/${id}`).catch((e) => (e instanceof Refusal && e.status === 404 ? null : undefined));

/** @param {Item[]} items @returns {Offer} */
function newOffer(items) {
	/** @type {Offer} */
	const offer = { items, busy: false, content: (c) => show(c, offer) };
	return offer;
}

/**
 * Offers the undo of those entries that the trash turns out to have.
 * @param {Context} c @param {string[]} ids
 * @param {boolean} isGradual whether they may appear or grow after the response
 */
export async function offerUndo(c, ids, isGradual) {
	if (!ids.length) return;

	const mine = ++offers;
	const offer = newOffer([]);
	const pauses = isGradual ? [...pausesMs] : [0];
	for (const ms of pauses) {
		await pause(ms);
		const entries = await findAll(ids);

		const wasShown = offer.items.length > 0;
		const isReplaced = mine !== offers || (wasShown && !isAnnounced(offer.content));
		if (isReplaced || offer.busy || offer.items.some(wasTried)) return;

		const shown = offer.items.map((x) => x.entry);
		if (entries.length <= shown.length && messagesOf(entries) <= messagesOf(shown)) continue;

		offer.items = entries.map((entry) => ({ entry, options: {} }));
		announce(offer.content);
		c.redraw();
		if (!wasShown) takeLostFocus();
		if (isGradual) pauses.push(followMs); // it may still be growing
	}
}

/** The requests go one at a time, so that they do not delay those of the view. @param {string[]} ids */
async function findAll(ids) {
	const entries = [];
	for (const id of ids) entries.push(await find(id));
	return entries.flatMap((entry) => entry ?? []);
}

/** @param {Obj[]} entries */
const messagesOf = (entries) => entries.reduce((n, e) => n + e.messages, 0);

/** @param {Item} item */
const wasTried = (item) => Boolean(item.result ?? item.refusal);

const focusOffer = () => document.getElementById('undo')?.focus({ preventScroll: true });

/** The confirming button is gone. The focus goes before Undo and not onto it, so that a repeated Enter undoes nothing. */
function takeLostFocus() {
	if (document.activeElement === document.body) focusOffer();
}

/** Undoes an entry at once, and shows the outcome. @param {Context} c @param {Obj} entry */
export function undoNow(c, entry) {
	const offer = newOffer([{ entry, options: {} }]);
	offers++;
	announce(offer.content);
	return undo(c, offer, offer.items, {});
}

/** @param {Context} c @param {Offer} offer @param {Item[]} items @param {Options} options */
async function undo(c, offer, items, options) {
	offer.busy = true;
	c.redraw();
	focusOffer();

	// The latest removal comes back first, as it may be what an earlier one needs.
	for (const item of [...items].reverse()) await undoItem(item, options);
	offer.busy = false;
	c.redraw();
	await c.reload();
	await follow(c, offer, items);
}

/** @param {Item} item @param {Options} options */
async function undoItem(item, options) {
	item.options = options;
	try {
		item.result = await ask('POST', at`warren/trash/${item.entry.id}/undo`, options);
		delete item.refusal;
	} catch (error) {
		const refusal = explain(error);
		if (error instanceof Refusal && error.status === 0) refusal.text = t('The node did not respond. The undo may have begun: check the trash.');

		refusal.to ||= Boolean(options.to); // the name may have a typing error
		refusal.stream ||= Boolean(item.refusal?.stream);
		refusal.to &&= !['deleted_vhost', 'deleted_exchange'].includes(item.entry.kind);
		item.refusal = refusal;
	}
}

/** Follows the undos that continue by themselves. @param {Context} c @param {Offer} offer @param {Item[]} items */
async function follow(c, offer, items) {
	const running = () => items.filter((x) => x.result?.remaining > 0);
	while (running().length && isAnnounced(offer.content)) {
		await pause(followMs);
		for (const item of running()) {
			const entry = await find(item.entry.id);
			if (entry !== undefined) noteProgress(item, entry);
		}
		c.redraw();
	}
}

/** @param {Item} item @param {Obj | null} entry */
function noteProgress(item, entry) {
	if (!entry || entry.undoing) {
		item.result = { ...item.result, remaining: entry?.messages ?? 0 };
		return;
	}

	delete item.result;
	const text = t('The undo has stopped. The trash still has {n} {n|message|messages}.', { n: exact(entry.messages) });
	item.refusal = { text, to: false, stream: false, force: false, join: false };
}

/** @param {Context} c @param {Offer} offer */
function show(c, offer) {
	const { items, busy } = offer;
	const open = items.filter((x) => !x.result && x.entry.may_undo);
	const done = items.filter((x) => x.result);

	// An outcome that needs nothing more goes with the view in which it appeared.
	if (items.every((x) => x.result?.remaining === 0)) offer.endedIn ??= c;
	if (offer.endedIn && offer.endedIn !== c) return null;

	const dismiss = () => {
		announce(null);
		c.redraw();
		document.getElementById('main')?.focus({ preventScroll: true });
	};
	const onkeydown = (/** @type {KeyboardEvent} */ e) => {
		if (e.key !== 'Escape') return;
		e.preventDefault(); // an open message stays open
		dismiss();
	};
	const label = open.some(wasTried) ? t('Try again') : t('Undo');

	return h(
		'section.undo',
		{ id: 'undo', tabindex: -1, 'aria-label': t('Undo'), onkeydown },
		h(
			'div.heads',
			null,
			h('p', { id: 'undo-subject' }, done.length === items.length ? outcome(done) : subject(items.map((x) => x.entry))),
			h(
				'span.buttons',
				null,
				open.length > 0 &&
					h(
						'button.main',
						{ type: 'button', disabled: busy, 'aria-describedby': 'undo-subject', onclick: () => undo(c, offer, open, {}) },
						busy ? t('Undoing…') : label,
					),
				c.state.place !== '["trash"]' && h('a', { href: link(['trash'], { vhost: null }) }, t('Show trash')),
				h('button.quiet', { type: 'button', onclick: dismiss }, t('Dismiss')),
			),
		),
		done.length > 0 && done.length < items.length && h('p', null, t('{some} of {all}', { some: done.length, all: items.length }), ' ', outcome(done)),
		notes(done),
		items.map((item) => refusalOf(c, offer, item)),
	);
}

/** Says what was removed. @param {Obj[]} entries */
function subject(entries) {
	const [{ kind, name, vhost, messages }] = entries;
	const v = { name, n: exact(messagesOf(entries)), entries: entries.length };
	if (entries.length > 1) return t('The trash has {entries} new entries with {n} {n|message|messages}.', v);

	const queue = t('Queue {name} was deleted with {n} {n|message|messages}.', v);
	const givenUp = t('The trash keeps {n} {n|message|messages} that {name} has given up.', v);
	/** @type {Record<string, string>} */
	const texts = {
		purge: t('{n} {n|message was|messages were} purged from {name}.', v),
		deleted_messages: t('{n} {n|message was|messages were} deleted from {name}.', v),
		policy: t('The change of policy {name} dropped {n} {n|message|messages}.', v),
		queue_change: t('The change of queue {name} dropped {n} {n|message|messages}.', v),
		delivery_limit: givenUp,
		former_ttl: givenUp,
		get: t('{n} {n|message was|messages were} deleted from {name}.', v),
		no_destination: givenUp,
		no_room: givenUp,
		deleted_queue: queue,
		expired_queue: queue,
		auto_deleted_queue: queue,
		deleted_exchange: messages ? t('Exchange {name} was deleted with {n} {n|message|messages}.', v) : t('Exchange {name} was deleted.', v),
		deleted_vhost: t('Virtual host {name} was deleted with {n} {n|message|messages}.', v),
	};
	const isElsewhere = vhost !== '/' && kind !== 'deleted_vhost';
	return [texts[kind] ?? t('{name} was deleted with {n} {n|message|messages}.', v), isElsewhere && [' ', h('small', null, t('vhost {name}', { name: vhost }))]];
}

/** Says what has come back. @param {Item[]} items */
function outcome(items) {
	/** @param {(result: Obj) => number | undefined} field */
	const sum = (field) => items.reduce((n, x) => n + (field(x.result ?? {}) ?? 0), 0);
	/** @type {[string, (n: number) => string][]} */
	const kinds = [
		['vhosts', (n) => t('{n} {n|virtual host|virtual hosts}', { n })],
		['exchanges', (n) => t('{n} {n|exchange|exchanges}', { n })],
		['queues', (n) => t('{n} {n|queue|queues}', { n })],
		['bindings', (n) => t('{n} {n|binding|bindings}', { n })],
		['policies', (n) => t('{n} {n|policy|policies}', { n })],
		['permissions', (n) => t('{n} {n|permission|permissions}', { n })],
	];
	const recreated = kinds.flatMap(([kind, text]) => {
		const n = sum((r) => r.recreated?.[kind]);
		return n ? [text(n)] : [];
	});

	const [total, remaining] = [sum((r) => r.messages), sum((r) => r.remaining)];
	const to = items.length === 1 && items[0].options.to;
	const v = { n: exact(total), queue: to || '' };
	const returned = to ? t('{n} {n|message was|messages were} returned to {queue}.', v) : t('{n} {n|message was|messages were} returned.', v);
	return [
		remaining > 0 ? h('b', null, t('The undo continues by itself.')) : h('b.good', null, t('Undone.')),
		' ',
		// The number changes every second, so a screen reader does not announce it.
		remaining > 0 ? h('span', { 'aria-live': 'off' }, t('{n} {n|message is|messages are} still to return.', { n: exact(remaining) })) : total > 0 && returned,
		recreated.length > 0 && [' ', t('Recreated: {what}.', { what: recreated.join(t(', ')) })],
		!remaining && items.some((x) => x.options.force) && [' ', h('span.warn', null, t('A limit or a TTL may have dropped some of them again.'))],
	];
}

/** What has not come back, or has come back differently. @param {Item[]} items */
function notes(items) {
	/** @type {string[]} */
	const all = items.flatMap((x) => x.result?.notes ?? []);
	return all.length > 0 && h('ul.plain.warn', null, all.map((note) => h('li', null, explain(note).text)));
}

/** A refusal, with the options that it calls for. @param {Context} c @param {Offer} offer @param {Item} item @returns {Child} */
function refusalOf(c, offer, item) {
	const { refusal, entry } = item;
	if (!refusal) return null;

	/** @param {Options} options */
	const retry = (options) => undo(c, offer, [item], options);
	/** @param {string} label @param {Options} option @param {string} effect */
	const override = (label, option, effect) =>
		h(
			'div.buttons',
			null,
			h('button.danger', { type: 'button', disabled: offer.busy, onclick: () => retry({ ...item.options, ...option }) }, label),
			h('small', null, effect),
		);
	const onsubmit = (/** @type {Event} */ e) => {
		e.preventDefault();
		retry({ to: item.typed });
	};
	const oninput = (/** @type {any} */ e) => (item.typed = e.target.value);
	const other = refusal.stream ? t('An existing stream') : t('An existing queue');

	return h(
		'div.refusal',
		{ key: entry.id },
		h('p.bad', { role: 'alert' }, offer.items.length > 1 && h('b', null, `${entry.name}: `), refusal.text),
		refusal.force && entry.kind === 'policy' && h('p', null, t('An undo does not change policies. Change or delete the policy, and then try again.')),
		refusal.force && entry.kind === 'queue_change' && h('p', null, t('An undo does not change the queue back. Raise or remove its limit, and then try again.')),
		refusal.to &&
			h(
				'form.buttons',
				{ onsubmit },
				h('input', { name: 'undo_to', required: true, autocomplete: 'off', 'aria-label': other, placeholder: other, value: item.typed ?? '', oninput }),
				h('button', { disabled: offer.busy }, refusal.stream ? t('Undo into this stream') : t('Undo into this queue')),
			),
		refusal.force && override(t('Undo anyway'), { force: true }, t('What a limit or a TTL then drops is lost.')),
		refusal.join && override(t('Join the new virtual host'), { join_vhost: true }, t('Its users get access to the old queues and messages.')),
	);
}
