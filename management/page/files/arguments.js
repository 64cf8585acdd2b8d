// What the arguments of queues and exchanges, and the keys of policies, mean.

import { exact, exactBytes, exactDuration } from './format.js';
import { rows } from './queuearguments.js';
import { t } from './texts.js';

/** @typedef {import('./api.js').Obj} Obj */

/** Arguments that a queue can be declared with: key, type, description. @returns {[string, string, string][]} */
export const queueArguments = () => rows.filter(([name]) => name.startsWith('x-')).map(([name, kind, , does]) => [name, kind, t(does)]);

/** Why an existing queue cannot change an argument, or '' if it can. @param {string} name */
export const fixedReason = (name) => t(rows.find(([known]) => known === name)?.[4] ?? '');

/** Keys of a policy. @returns {[string, string, string][]} */
export const policyKeys = () =>
	rows.filter(([, , inPolicy]) => inPolicy).map(([name, kind, , does]) => [name.replace(/^x-/, ''), kind, t(does)]);

/** Arguments that an exchange can be declared with. @returns {[string, string, string][]} */
export const exchangeArguments = () => [
	['alternate-exchange', 'string', t('Exchange that receives the messages that an exchange cannot route')],
	['x-delayed-type', 'string', t('Routing type of an x-delayed-message exchange: direct, fanout, topic or headers')],
	['x-recent-history-length', 'number', t('Number of recent messages that a newly bound queue receives')],
	['x-cache-size', 'number', t('Maximum number of deduplication keys in the cache')],
	['x-cache-ttl', 'number', t('Milliseconds until a deduplication key expires')],
];

/** A value that the node has accepted. Digits and Booleans may be given as texts, and a text such as 1h stays one. @param {string} key @param {unknown} value */
function inEffect(key, value) {
	if (typeof value !== 'string') return value;

	const kind = rows.find(([known]) => known === key || known === `x-${key}`)?.[1];
	if (kind === 'boolean') return !/^\s*(f|n|off|0)/i.test(value);
	return kind === 'number' && /^-?\d+$/.test(value) ? Number(value) : value;
}

/** A queue's arguments as they take effect, by keys without "x-". @param {Obj} q @returns {Obj} */
export const declaredOf = (q) =>
	Object.fromEntries(Object.entries(q.arguments ?? {}).map(([key, v]) => [key.replace(/^x-/, ''), inEffect(key, v)]));

/** A setting's value with its unit. @param {string} key @param {unknown} given */
export function valueOf(key, given) {
	const value = inEffect(key, given);
	if (typeof value !== 'number') return typeof value === 'string' ? value : JSON.stringify(value);
	if (/ttl|expires|timeout|retry-m(in|ax)/.test(key)) return exactDuration(value);
	return key.endsWith('bytes') ? exactBytes(value) : exact(value);
}

/** @param {Obj} all the effective settings of a stream */
function retention(all) {
	const limits = [all['max-age'], all['max-length-bytes'] !== undefined && valueOf('max-length-bytes', all['max-length-bytes'])].filter(Boolean).join(t(' or '));
	return limits ? t('removes old segments beyond {limits}', { limits }) : t('keeps all messages');
}

/** What a queue does, in words. @param {Obj} q @returns {string[]} */
export function inWords(q) {
	/** @type {Obj} */
	const all = { ...declaredOf(q), ...q.effective_policy_definition };
	const out = [];
	const n = q.members?.length ?? 0;
	if (n > 1) out.push(t('{n} replicas, leader: {leader}', { n, leader: q.leader || t('none') }));
	else if (q.durable) out.push(t('1 replica, on {leader}', { leader: q.leader || t('an unreachable node') }));
	else out.push(t('transient, only on {leader}', { leader: q.leader || t('a node') }));
	if (q.type === 'stream') return [t('stream'), ...out, retention(all)];
	const limits = [
		all['max-length'] !== undefined && valueOf('max-length', all['max-length']),
		all['max-length-bytes'] !== undefined && valueOf('max-length-bytes', all['max-length-bytes']),
	]
		.filter(Boolean)
		.join(t(' or '));
	if (limits)
		out.push(
			String(all.overflow ?? '').startsWith('reject')
				? t('max length {limits}, then rejects publishes', { limits })
				: t('max length {limits}, then drops the oldest messages', { limits }),
		);
	if (all['message-ttl'] !== undefined) out.push(t('messages expire after {time}', { time: valueOf('message-ttl', all['message-ttl']) }));
	if (all.expires !== undefined) out.push(t('expires after {time} unused', { time: valueOf('expires', all.expires) }));
	if (all['max-priority'] !== undefined) out.push(t('max priority {n}', { n: all['max-priority'] }));
	if (all['max-delivery-rate'] !== undefined) out.push(t('at most {n} deliveries per second', { n: valueOf('max-delivery-rate', all['max-delivery-rate']) }));
	if (all['group-header']) out.push(t('ordered by the key in the header "{name}"', { name: all['group-header'] }));
	if (all['single-active-consumer']) out.push(t('single active consumer'));
	if (all['dead-letter-exchange'] !== undefined)
		out.push(t('dead letters go to {exchange}', { exchange: all['dead-letter-exchange'] || t('the default exchange') }));
	return out;
}
