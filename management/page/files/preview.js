// The preview of the changes that a policy, or the policies of a definitions file, would make.

import { h } from './dom.js';
import { link } from './address.js';
import { valueOf } from './arguments.js';
import { named } from './bindings.js';
import { disposalChoice } from './disposal.js';
import { exact } from './format.js';
import { small } from './rows.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

/** How many queues and exchanges are listed. */
const shownMax = 20;

/** What the trash keeps of the messages that a previewed change would delete, or null. @param {Obj | undefined} found */
export const keepingOfDrops = (found) => (found?.removals?.deleted || found?.removals?.unknown_queues ? { ofPolicy: true } : null);

/** @param {Context} c @param {Obj} found @param {import('./consent.js').Consent} consent */
export function dropChoice(c, found, consent) {
	const keeping = keepingOfDrops(found);
	return keeping && disposalChoice(c, keeping, consent);
}

/** The number of messages that a preview says would be removed, unless some are unknown. @param {Obj | null | undefined} found */
export function removedBy(found) {
	const { deleted = 0, dead_lettered = 0, exhausted = 0, expiring = 0, unknown_queues } = found?.removals ?? {};
	/** @type {Obj[]} */
	const updates = found?.queue_changes ?? [];
	if (unknown_queues || updates.some((x) => x.uncounted)) return undefined;
	return updates.reduce((n, x) => n + x.removed, deleted + dead_lettered + exhausted + expiring);
}

/** Settings of queues do nothing to exchanges, and the other way. @param {Obj} x @returns {Obj[]} */
const settings = (x) =>
	x.arguments.filter((/** @type {Obj} */ a) => (x.type === 'exchange') === /^(x-)?alternate-exchange$/.test(a.key));

/** @param {Obj} found */
export const policyChanges = (found) =>
	changes(found, (what) => t('This policy would change {what}:', { what })) ??
	h('b', null, t('This policy would change no existing queue or exchange.'));

/** @param {Obj} found */
export const importChanges = (found) => changes(found, (what) => t('The policies of this file would change {what}:', { what }));

/** @param {Obj} x */
const displacesDeadLettering = (x) => x.displaces_dead_lettering;

/** @param {Obj} x */
const endsKeepingAcks = (x) => x.arguments.some((/** @type {Obj} */ a) => a.key === 'x-keep-acknowledged' && a.after === null);

/** Returns null if nothing would change. @param {Obj} found @param {(what: string) => string} heading */
function changes(found, heading) {
	/** @type {Obj[]} */
	const all = found.changes.filter((/** @type {Obj} */ x) => settings(x).length);
	const rest = found.matched - found.changes.length; // are too many to be told
	if (!all.length && !rest) return null;
	const queues = all.filter((x) => x.type === 'queue').length;
	const exchanges = all.length - queues;
	const what = [
		queues > 0 && t('{n} {n|queue|queues}', { n: queues }),
		exchanges > 0 && t('{n} {n|exchange|exchanges}', { n: exchanges }),
		rest > 0 && t('up to {n} more', { n: exact(rest) }),
	];
	const spansVHosts = all.some((x) => x.vhost !== all[0].vhost);
	return [
		h('b', null, heading(what.filter(Boolean).join(t(' and ')))),
		small(
			[t('Name'), t('Before'), t('After'), ...(found.removals ? [t('Messages removed')] : [])],
			all.slice(0, shownMax).map((x) => [
				[
					h('a', { href: link([`${x.type}s`, x.vhost, named(x.name)]) }, x.name || t('(default exchange)')),
					h('small', null, x.type === 'queue' ? t('queue') : t('exchange'), spansVHosts && `, ${x.vhost}`),
				],
				side(x, 'before'),
				side(x, 'after'),
				...(found.removals ? [x.removals ? h('span.bad', null, removals(x.removals)) : '0'] : []),
			]),
		),
		all.length > shownMax && h('p.muted', null, t('{some} of {all}', { some: shownMax, all: exact(all.length) })),
		displacement(all),
		all.some(endsKeepingAcks) && h('p', null, h('b.bad', null, t('A queue that loses keep-acknowledged erases its kept acknowledged messages for good.'))),
		h('p', null, total(found)),
	];
}

/** @param {Obj[]} all */
function displacement(all) {
	const first = all.find(displacesDeadLettering);
	if (!first) return null;

	const names = { queue: first.name, before: first.policy_before, after: first.policy_after };
	const others = all.filter(displacesDeadLettering).length - 1;
	return h(
		'p',
		null,
		h('b.bad', null, t('Queue {queue} would lose the dead-letter exchange of policy {before}, because policy {after} takes precedence.', names)),
		others > 0 && [' ', t('Other queues that would lose theirs: {n}.', { n: exact(others) })],
		' ',
		t('Only one policy applies to a queue, so put all keys into one, or set limits with an operator policy.'),
	);
}

/** @param {Obj} x @param {'before' | 'after'} when */
function side(x, when) {
	const policy = x[`policy_${when}`];
	return h(
		'ul.plain',
		null,
		settings(x).map((a) =>
			h('li', null, `${a.key.replace(/^x-/, '')}: ${a[when] === null ? t('not set') : valueOf(a.key, a[when])}`),
		),
		h('li.muted', null, policy ? t('policy {name}', { name: policy }) : t('no policy')),
	);
}

/** @param {Obj} found */
export function total(found) {
	if (!found.removals) return t('None of the present messages would be removed.');
	return h('b.bad', null, t('Messages that would be removed: {what}.', { what: removals(found.removals) }));
}

/** @param {Obj} r */
function removals(r) {
	const count = (/** @type {number} */ n) => (r.estimated ? '≈ ' : '') + exact(n);
	const parts = [
		r.deleted && t('{n} deleted at once', { n: count(r.deleted) }),
		r.dead_lettered && t('{n} dead-lettered at once', { n: count(r.dead_lettered) }),
		r.exhausted && t('{n} already over the delivery limit', { n: exact(r.exhausted) }),
		r.expiring && t('{n} deleted with their queue if it stays unused', { n: exact(r.expiring) }),
		r.unknown_queues && t('unknown for {n} of the queues, whose leader did not respond', { n: exact(r.unknown_queues) }),
	];
	return parts.filter(Boolean).join('; ');
}
