// The x-death header in words. A publisher can write that header, so an entry can have any form.

import { moment, zonedMoment } from './format.js';
import { t } from './texts.js';

/** @typedef {import('./api.js').Obj} Obj */

/** @param {unknown} v */
const text = (v) => (typeof v === 'string' ? v : undefined);

/** The entries that name a queue, the latest first. Fields of another type than the broker's are omitted. @param {Obj} m @returns {Obj[]} */
export const deathsOf = (m) =>
	(m.deaths ?? [])
		.filter((/** @type {any} */ d) => text(d?.queue))
		.map((/** @type {Obj} */ d) => ({
			queue: d.queue,
			reason: text(d.reason),
			exchange: text(d.exchange),
			'routing-keys': Array.isArray(d['routing-keys']) ? d['routing-keys'].map(text) : [],
			count: typeof d.count === 'number' ? d.count : undefined,
			time: d.time,
		}));

/** The death that "Send back" undoes: the latest one in another queue. @param {Obj} m @param {string} queue */
export const originOf = (m, queue) => deathsOf(m).find((d) => d.queue !== queue);

/** @param {unknown} reason */
export function reasonName(reason) {
	if (reason === 'rejected') return t('Rejected');
	if (reason === 'expired') return t('Expired');
	if (reason === 'maxlen') return t('Length limit');
	return reason === 'delivery_limit' ? t('Delivery limit') : String(reason ?? '–');
}

/** A time in seconds since 1970. @param {unknown} seconds */
export const timeOf = (seconds) => (typeof seconds === 'number' ? moment(seconds * 1000) : '–');

/** @param {Obj} d an entry */
export function deathSentence(d) {
	const v = { queue: d.queue, time: typeof d.time === 'number' ? zonedMoment(d.time * 1000) : '–', reason: reasonName(d.reason), n: d.count };
	const sentences = new Map([
		['rejected', t('Rejected by a consumer of {queue} at {time}.', v)],
		['expired', t('Expired in {queue} at {time}.', v)],
		['maxlen', t('Exceeded the length limit of {queue} at {time}.', v)],
		['delivery_limit', t('Exceeded the delivery limit of {queue} at {time}.', v)],
	]);
	return [
		sentences.get(d.reason) ?? t('Dead-lettered by {queue} at {time}: {reason}.', v),
		d.count > 1 && t('That was the first of {n} times.', v),
		d.exchange ? t('Published to {exchange}.', d) : t('Published to the default exchange.'),
	]
		.filter(Boolean)
		.join(' ');
}
