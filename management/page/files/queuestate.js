// The parts that the list of queues and the view of one queue share.

import { h } from './dom.js';
import { at } from './api.js';
import { link } from './address.js';
import { exact, rate } from './format.js';
import { badge, diagnose, findingOf, findingText } from './health.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

/** Refreshes c.state.diagnosis without delaying the view: a diagnosis can take seconds. @param {Context} c @param {string} [vhost] */
export function refreshDiagnosis(c, vhost) {
	diagnose(vhost).then((diagnosis) => {
		c.state.diagnosis = diagnosis;
		c.redraw();
	});
}

/** The queue's worst finding, its blocking, its pause, its unfinished change, and the state of its replicas. @param {Context} c @param {Obj} q */
export function troubles(c, q) {
	const finding = findingOf(c.state.diagnosis ?? null, q.vhost, q.name);
	const online = q.online?.length ?? 0;
	return [
		q.state === 'down'
			? h('span.mark.bad.queue-unavailable', { title: finding && findingText(finding) }, t('unavailable'))
			: finding && !['queue_paused', 'queue_blocked'].includes(finding.kind) && h('span.queue-finding', null, badge(finding)),
		q.blocked &&
			h(
				'span.mark.bad.queue-blocked',
				{ title: q.blocked === 'quota' ? t('Its vhost has reached its quota.') : t('It fills a disk that is nearly full.') },
				t('publishers wait'),
			),
		q.paused && h('span.mark.warn.queue-paused', { title: t('No messages are delivered until the queue is resumed.') }, t('paused')),
		q.former_declarations &&
			h(
				'a.mark.queue-changed',
				{ href: link(['queues', q.vhost, q.name], { tab: 'settings' }), title: t('A former declaration is still accepted.') },
				t('change unfinished'),
			),
		q.members?.length > online && h('span.mark.warn', null, t('{n} of {all} replicas', { n: online, all: q.members.length })),
	];
}

/** The properties that end a queue's life early. @param {Obj} q */
export const lifetime = (q) =>
	[!q.durable && t('transient'), q.exclusive && t('exclusive'), q.auto_delete && t('auto-delete')].map(
		(text) => text && h('span.mark', null, text),
	);

/** A message rate. The API omits message_stats for a running queue that has had no traffic. @param {Obj} q @param {string} key */
export const perSecond = (q, key) =>
	rate(q.message_stats || q.messages === undefined ? q.message_stats?.[`${key}_details`]?.rate : 0);

/** Returns NaN if a queue has not reported the field. @param {Obj[]} queues @param {string} field */
const sum = (queues, field) => queues.reduce((n, q) => n + (q[field] ?? NaN), 0);

/** The name to type before deleting many messages, or an unknown number. @param {Obj[]} queues @param {number} n */
const typed = (queues, n) => (n <= 1000 ? undefined : queues[0].name);

/** A node omits such a count while it is 0. @param {Obj[]} queues @param {string} field */
const sumOfRare = (queues, field) => queues.reduce((n, q) => n + (q[field] ?? 0), 0);

/** @param {number} n */
export const scheduledToo = (n) => n > 0 && ` ${t('{n} scheduled {n|message|messages} will be deleted too.', { n: exact(n) })}`;

/** The confirmation of a purge. @param {Obj[]} queues */
export function purgeWarning(queues) {
	const n = sum(queues, 'messages_ready');
	const retrying = sumOfRare(queues, 'messages_retrying');
	const scheduled = sumOfRare(queues, 'messages_scheduled');
	return {
		typed: typed(queues, n + retrying + scheduled),
		loses: [
			Number.isNaN(n)
				? t('All ready messages will be deleted. Their number is unknown.')
				: t('{n} ready {n|message|messages} will be deleted.', { n: exact(n) }),
			retrying > 0 && ` ${t('{n} {n|message that waits|messages that wait} for a retry will be deleted too.', { n: exact(retrying) })}`,
			scheduledToo(scheduled),
		],
	};
}

/** The confirmation of a deletion. @param {Obj[]} queues */
export function deleteWarning(queues) {
	const n = sum(queues, 'messages');
	const consumers = sum(queues, 'consumers');
	const scheduled = sumOfRare(queues, 'messages_scheduled');
	return {
		typed: typed(queues, n + scheduled),
		loses: [
			Number.isNaN(n)
				? t('All messages will be deleted. Their number is unknown.')
				: t('{n} {n|message|messages} will be deleted.', { n: exact(n) }),
			scheduledToo(scheduled),
			consumers > 0 && ` ${t('{n} {n|consumer|consumers} will be cancelled.', { n: consumers })}`,
		],
	};
}

/** A stream has no count that could bind. @param {Obj} q @param {string} field @param {string[]} rareFields */
function shownOf(q, field, ...rareFields) {
	const isKnown = q.type !== 'stream' && q[field] !== undefined;
	return { shown: isKnown ? rareFields.reduce((n, rare) => n + (q[rare] ?? 0), q[field]) : undefined };
}

/** Purges at most the messages that purgeWarning has counted. @param {Obj} q @param {import('./disposal.js').Send} send */
export const purgeQueue = (q, send) =>
	send('DELETE', at`queues/${q.vhost}/${q.name}/contents`, undefined, shownOf(q, 'messages_ready', 'messages_retrying', 'messages_scheduled'));

/** @param {Obj} q @param {import('./disposal.js').Send} send */
export const deleteQueue = (q, send) => send('DELETE', at`queues/${q.vhost}/${q.name}`, undefined, shownOf(q, 'messages', 'messages_scheduled'));
