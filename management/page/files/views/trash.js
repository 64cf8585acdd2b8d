// The trash: what was removed and can be brought back, and how long it is kept.

import { h } from '../dom.js';
import { ask, at, consult, get, withQuery } from '../api.js';
import { action } from '../action.js';
import { announce } from '../announcement.js';
import { amount, exact, exactDuration, moment, size } from '../format.js';
import { form, opener } from '../form.js';
import { pageSize } from '../rows.js';
import { table } from '../table.js';
import { t } from '../texts.js';
import { undoNow } from '../undo.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

/** How many of the newest entries a filter or a sorting covers. The node neither filters nor sorts them. */
const searchedMax = 20_000;

/** How many queues of an entry are named. */
const namedMax = 3;

const dayMs = 86_400_000;

export const title = () => t('Trash');

/** @param {Context} c */
export async function load(c) {
	const { vhost, name, sort } = c.query;
	const wanted = Math.max(1, parseInt(c.query.page) || 1);
	const trash = await get('warren/trash', { vhost, limit: name || sort ? searchedMax : wanted * pageSize });

	const found = sorted(c, matching(c, trash.entries));
	const count = name ? found.length : sort ? trash.entries.length : trash.total;
	const pages = Math.max(1, Math.ceil(count / pageSize));
	const page = Math.min(wanted, pages);
	return {
		...trash,
		isPartial: Boolean(name || sort) && trash.total > trash.entries.length,
		list: { items: found.slice((page - 1) * pageSize, page * pageSize), page, page_count: pages, total_count: trash.total, filtered_count: count },
	};
}

/** @param {Context} c @param {Obj[]} entries */
function matching(c, entries) {
	const { name, regex } = c.query;
	if (!name) return entries;

	const pattern = new RegExp(regex ? name : name.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&'), 'i');
	return entries.filter((e) => e.id === name || [e, ...e.queues].some((x) => pattern.test(x.name)));
}

/** @param {Context} c @param {Obj[]} entries */
function sorted(c, entries) {
	const { sort, reverse } = c.query;
	if (!sort) return entries;

	const order = reverse ? -1 : 1;
	return entries.sort((a, b) => order * (Number(a[sort] > b[sort]) - Number(a[sort] < b[sort])));
}

/** @param {Context} c @param {Obj} trash */
export function show(c, trash) {
	const isOn = trash.retention_ms > 0;
	const isAdministrator = c.may('administrator');
	const change = retentionForm(trash.retention_ms);
	return [
		h(
			'div.heads',
			null,
			h('h1', null, t('Trash')),
			h('div.buttons', null, mayEmpty(trash) && emptying(c, trash), isAdministrator && [isOn && turningOff(c), opener(c, change)]),
		),
		h('p.words', null, isOn ? whileOn(trash.retention_ms) : whileOff(isAdministrator)),
		isAdministrator && form(c, change),
		trash.unavailable_groups.length > 0 &&
			h(
				'p.notice.warn',
				{ role: 'alert' },
				t('These groups did not respond: {groups}. The list lacks what they keep, and its counts may be too low.', { groups: trash.unavailable_groups.join(', ') }),
			),
		trash.isPartial && h('p.warn', null, t('The filter and the sorting cover only the newest {n} entries.', { n: exact(trash.entries.length) })),
		(isOn || trash.total > 0) &&
			h('div.trash-list', null, table(c, trash.list, { name: 'trash', key: (e) => e.id, columns: columns(c), empty: whyNone(c, trash) })),
	];
}

/** Other users than administrators get only the entries that their permissions cover. @param {Context} c @param {Obj} trash */
function whyNone(c, trash) {
	if (trash.unavailable_groups.length) return undefined;
	return c.may('administrator') ? t('The trash is empty.') : t('There is nothing here that you may see.');
}

/** @param {number} ms */
const whileOn = (ms) =>
	t('What a purge, a deletion or a new limit removes from durable queues and streams stays here for {time}. If a disk fills, the oldest entries are erased sooner.', {
		time: exactDuration(ms),
	});

/** @param {boolean} isAdministrator */
const whileOff = (isAdministrator) => [
	t('The trash is off, so purges and deletions are permanent.'),
	!isAdministrator && [' ', t('An administrator can turn it on here.')],
];

/** @param {Context} c @returns {import('../table.js').Column[]} */
function columns(c) {
	const time = (/** @type {number} */ ms) => h('time', null, moment(ms));
	const kinds = kindNames();
	return [
		{ id: 'name', label: t('Name'), sort: 'name', show: (e) => [e.name, queuesOf(e)] },
		{ id: 'kind', label: t('Removal'), sort: 'kind', show: (e) => h('span.trash-kind', null, kinds[e.kind] ?? e.kind) },
		{ id: 'vhost', label: t('Virtual host'), sort: 'vhost', show: (e) => e.vhost },
		{ id: 'time', label: t('Time'), sort: 'removed_at', show: (e) => time(e.removed_at) },
		{ id: 'user', label: t('User'), sort: 'user', show: (e) => e.user || '–' },
		{ id: 'messages', label: t('Messages'), number: true, sort: 'messages', show: (e) => amount(e.messages) },
		{ id: 'bytes', label: t('Size'), number: true, sort: 'bytes', show: (e) => size(e.bytes) },
		{ id: 'until', label: t('Kept until'), show: (e) => time(e.kept_until) },
		{ id: 'id', label: 'ID', off: true, show: (e) => h('code', null, e.id) },
		{ id: 'actions', label: '', show: (e) => h('span.buttons', null, e.undoing ? progress(c, e) : undoing(c, e), erasing(c, e)) },
	];
}

/** @returns {Record<string, string>} */
const kindNames = () => ({
	purge: t('Queue purged'),
	deleted_messages: t('Messages deleted'),
	policy: t('Dropped by policy'),
	queue_change: t('Dropped by a change'),
	deleted_queue: t('Queue deleted'),
	expired_queue: t('Queue expired'),
	auto_deleted_queue: t('Queue auto-deleted'),
	deleted_exchange: t('Exchange deleted'),
	deleted_vhost: t('Virtual host deleted'),
	delivery_limit: t('Over the delivery limit'),
	former_ttl: t('Expired by a former TTL'),
	get: t('Removed by a get'),
	no_destination: t('Had no destination'),
	no_room: t('Destination was full'),
});

/** The queues of an entry that is not named after its queue. @param {Obj} e */
function queuesOf(e) {
	if (!['policy', 'deleted_vhost'].includes(e.kind) || !e.queue_count) return null;

	const names = e.queues.slice(0, namedMax).map((/** @type {Obj} */ q) => q.name);
	const more = e.queue_count - names.length;
	return h('small', null, names.join(t(', ')), more > 0 && ` ${t('and {n} more', { n: exact(more) })}`);
}

/** The node reports only what is left, so the bar starts at the first number that this view has seen. @param {Context} c @param {Obj} e */
function progress(c, e) {
	const most = (c.state[`most ${e.id}`] = Math.max(e.messages, c.state[`most ${e.id}`] ?? 0));
	const bar = h('progress', { max: most || 1, 'aria-label': t('Progress'), ...(most > e.messages && { value: most - e.messages }), key: most > e.messages });
	return h('span.state', null, bar, t('Undoing: {n} left', { n: exact(e.messages) }));
}

/** @param {Context} c @param {Obj} e */
const undoing = (c, e) =>
	e.may_undo &&
	c.acts[`erase ${e.id}`]?.stage !== 'ask' &&
	h('button', { type: 'button', 'aria-label': `${t('Undo')}: ${e.name}`, onclick: () => undoNow(c, e) }, t('Undo'));

/** @param {Context} c @param {Obj} e */
const erasing = (c, e) =>
	e.may_erase &&
	action(c, {
		key: `erase ${e.id}`,
		label: t('Erase'),
		quiet: true,
		loses: [
			t('This entry and its {n} {n|message|messages} will be erased permanently.', { n: exact(e.messages) }),
			e.undoing && [' ', t('Its undo will stop.')],
		],
		run: () => erase(at`warren/trash/${e.id}`),
	});

/** An offer to undo may be for an entry that is gone now. @param {string} path */
async function erase(path) {
	await ask('DELETE', path);
	announce(null);
	return t('Erased');
}

/** @param {Obj} trash */
const mayEmpty = (trash) => trash.entries.some((/** @type {Obj} */ e) => e.may_erase);

/** @param {Context} c @param {Obj} trash */
function emptying(c, trash) {
	const { vhost, name } = c.query;
	const v = { n: exact(trash.total), vhost };
	return action(c, {
		key: 'empty',
		label: t('Empty trash'),
		loses: [
			vhost
				? t('{n} {n|entry|entries} of virtual host {vhost} will be erased permanently.', v)
				: t('{n} {n|entry|entries} of all virtual hosts will be erased permanently.', v),
			!c.may('administrator') && [' ', t('Those that you may not erase will stay.')],
			name && [' ', t('The filter does not apply.')],
		],
		run: ({ isUnbound }) => erase(withQuery('warren/trash', { vhost, max_removed: isUnbound ? undefined : trash.total })),
	});
}

/** @param {number} ms */
const setRetention = (ms) => ask('PUT', 'warren/trash/retention', { retention_ms: ms });

/** @param {Context} c */
const turningOff = (c) =>
	action(c, {
		key: 'off',
		label: t('Turn off'),
		loses: t('The entries of all virtual hosts will be erased, and later purges and deletions will be permanent.'),
		run: async () => {
			await setRetention(0);
			announce(null);
		},
	});

/** A retention as the node reads it, in its largest whole unit. @param {number} ms */
function retentionText(ms) {
	const [unit, worth] = Object.entries({ d: dayMs, h: 3_600_000, min: 60_000, s: 1000 }).find(([, n]) => ms % n === 0) ?? ['ms', 1];
	return `${ms / worth}${unit}`;
}

/** Has the node read a retention. 0 would erase everything, and so could a bare number, which counts milliseconds. @param {Obj} v */
async function previewRetention(v) {
	if (!v.retention) return null;

	const found = await consult('warren/trash/retention', { retention_ms: v.retention, dry_run: true }, 'PUT');
	if (!found.retention_ms || !/\p{L}/u.test(v.retention)) throw new Error(t('The retention must be greater than 0 and have a unit, as in 90min or 7d.'));
	return found;
}

/** @param {number} present the retention, or 0 @returns {import('../form.js').Form} */
function retentionForm(present) {
	const valuesOf = (/** @type {number} */ stored) => ({ instance: stored, retention: retentionText(stored || dayMs) });

	return {
		key: 'retention',
		open: present ? t('Change retention') : t('Turn on'),
		submit: t('Save retention'),
		minor: present > 0,
		silent: true,
		values: valuesOf(present),
		reread: async () => ({ values: valuesOf((await get('warren/trash', { limit: 1 })).retention_ms), condition: {} }),
		fields: [
			{ name: 'retention', label: t('Retention'), needed: true, help: t('For example 90min or 7d. It applies to all virtual hosts, and also to the present entries.') },
		],
		preview: previewRetention,
		effects: ({ retention_ms: ms }) =>
			h('p', { class: ms < present && 'bad' }, t('Entries older than {time} will be erased permanently.', { time: exactDuration(ms) })),
		run: async (_, { consent }) => {
			await setRetention(consent.found?.retention_ms);
		},
	};
}
