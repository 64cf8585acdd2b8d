// Accounts for every message that a queue has accepted: still present, or removed for one reason.

import { h } from './dom.js';
import { link } from './address.js';
import { exact } from './format.js';
import { t } from './texts.js';

/** @typedef {import('./api.js').Obj} Obj */

/** Returns the label of each reason, and whether the message was lost without a consumer or operator asking for it. */
const reasons = () =>
	/** @type {Record<string, [string, boolean?]>} */ ({
		acknowledged: [t('Acknowledged by a consumer')],
		delivered_without_ack: [t('Delivered with automatic acknowledgement')],
		dead_lettered: [t('Dead-lettered')],
		moved: [t('Moved to another queue')],
		purged: [t('Purged or deleted by a user')],
		duplicate: [t('Dropped as a duplicate')],
		rejected: [t('Dropped: rejected by a consumer'), true],
		expired: [t('Dropped: expired'), true],
		max_length: [t('Dropped: over the length limit'), true],
		delivery_limit: [t('Dropped: over the delivery limit'), true],
		dead_letter_unroutable: [t('Dropped: no queue accepted the dead letter'), true],
		dead_letter_destination_full: [t('Dropped: the dead-letter queue stayed full'), true],
	});

/** @param {number} n @param {number} all */
function percent(n, all) {
	const part = (100 * n) / all;
	if (n > 0 && part < 0.1) return '< 0.1%';
	return n < all && part > 99.9 ? '> 99.9%' : `${Math.round(part * 10) / 10}%`;
}

/** @param {Obj} q @returns {import('./dom.js').Child} */
export function removals(q) {
	const title = h('h2', null, t('Where did my messages go?'));
	if (!q.removals) return [title, h('p.muted', null, t('The queue’s leader does not report removals.'))];
	const { enqueued, present } = q.removals;
	if (!enqueued) return [title, h('p.muted', null, t('No message has reached this queue. Check its bindings.'))];
	const known = reasons();
	const counts = /** @type {[string, number][]} */ (Object.entries(q.removals.reasons)).filter(([, n]) => n > 0);
	/** @param {string} key @param {import('./dom.js').Child} label @param {number} n */
	const row = (key, label, n) =>
		h(
			'tr',
			{ key, class: key === 'enqueued' ? 'removals-sum' : '' },
			h('th', { scope: 'row' }, label),
			h('td.right', null, h('span.number', null, exact(n))),
			h('td.right.muted', null, h('span.number', null, percent(n, enqueued))),
		);
	/** @param {string} reason */
	const label = (reason) => [
		h('span', { class: known[reason]?.[1] && 'warn' }, known[reason]?.[0] ?? reason),
		reason === 'dead_lettered' &&
			h('a', { href: link(['dead-letters'], { vhost: q.vhost, origin: q.name }) }, t('Show dead letters')),
	];
	const heads = [t('Outcome'), t('Messages'), t('Share')].map((x, i) => h(i ? 'th.right' : 'th', { scope: 'col' }, x));
	return [
		title,
		h(
			'div.scroll.removals',
			null,
			h(
				'table',
				null,
				h('thead', null, h('tr', null, heads)),
				h(
					'tbody',
					null,
					row('present', t('Still in the queue'), present),
					counts.sort((a, b) => b[1] - a[1]).map(([reason, n]) => row(reason, label(reason), n)),
					row('enqueued', t('Total enqueued'), enqueued),
				),
			),
		),
		counts.some(([reason]) => known[reason]?.[1]) &&
			h('p.muted', null, t('To keep such messages, give the queue a dead-letter exchange and bind a queue to it.')),
	];
}
