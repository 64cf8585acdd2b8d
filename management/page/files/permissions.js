// Permissions, as users and virtual hosts show them.

import { h } from './dom.js';
import { ask, at, readIfPresent } from './api.js';
import { action } from './action.js';
import { editButton, form, opener, usualVHost } from './form.js';
import { commands, toThe } from './role.js';
import { small } from './rows.js';
import { t } from './texts.js';
import { deleteUnchanged } from './unchanged.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./fields.js').Field} Field */
/** @typedef {import('./form.js').Form} Form */
/** @typedef {{user?: string, vhost?: string}} Side whose permissions they are; the other side is shown and asked for */

/** @param {string} v */
const pattern = (v) => (v === '' ? h('span.muted', null, t('empty: allows nothing')) : h('code', null, v));

/** The other side of a permission. @param {Context} c @param {Side} side @param {boolean} fixed @returns {Field} */
const other = (c, { vhost }, fixed) =>
	vhost === undefined
		? { name: 'vhost', label: t('Virtual host'), kind: 'choice', selects: true, fixed, options: c.vhosts.map((x) => [x.name, x.name]) }
		: { name: 'user', label: t('User'), needed: true, selects: true, fixed };

/** @param {Context} c @param {Side} side @param {Obj} p */
const shown = (c, side, p) => (side.vhost === undefined ? p.vhost : toThe(c, 'users', p.user));

/** @param {Obj} p a permission or a topic permission */
const editKey = (p) => `edit-permission ${JSON.stringify([p.vhost, p.user, p.exchange])}`;

/** The values of a form: the present patterns, or else those that allow nothing. @param {Obj} names @param {Obj[]} all @returns {Obj} */
function valuesOf(names, all) {
	const present = all.find((p) => editKey(p) === editKey(names));
	return { configure: '', write: '', read: '', ...present, ...names, instance: Boolean(present) };
}

/** @param {Context} c @param {Side} side @param {Obj[]} all @param {Obj} [edited] @returns {Form} */
function permissionForm(c, side, all, edited) {
	const namesIn = (/** @type {Obj} */ v) => ({ vhost: v.vhost ?? usualVHost(c), user: v.user, ...side });
	const pathOf = (/** @type {Obj} */ v) => at`permissions/${v.vhost}/${v.user}`;
	return {
		key: edited ? editKey(edited) : 'permit',
		open: t('Set permission'),
		values: (edits) => valuesOf(namesIn(edited ?? edits), all),
		fields: [
			other(c, side, Boolean(edited)),
			{ name: 'configure', label: t('Configure'), help: t('declare and delete') },
			{ name: 'write', label: t('Write'), help: t('publish and bind') },
			{ name: 'read', label: t('Read'), help: t('consume and purge') },
		],
		reread: async (v) => {
			const { value, condition } = await readIfPresent(pathOf(v));
			return { values: valuesOf(namesIn(v), value ? [value] : []), condition };
		},
		run: async (v, { condition }) => {
			await ask('PUT', pathOf(v), { configure: v.configure, write: v.write, read: v.read }, condition);
			return t('Saved the permission of {user} in {vhost}.', v);
		},
	};
}

/** @param {Context} c @param {Side} side @param {Obj[]} all @param {Obj} [edited] @returns {Form} */
function topicForm(c, side, all, edited) {
	const namesIn = (/** @type {Obj} */ v) => ({ vhost: v.vhost ?? usualVHost(c), user: v.user, exchange: v.exchange ?? 'amq.topic', ...side });
	const pathOf = (/** @type {Obj} */ v) => at`topic-permissions/${v.vhost}/${v.user}`;
	return {
		key: edited ? editKey(edited) : 'permit-topic',
		open: t('Set topic permission'),
		values: (edits) => valuesOf(namesIn(edited ?? edits), all),
		fields: [
			other(c, side, Boolean(edited)),
			{ name: 'exchange', label: t('Exchange'), needed: true, selects: true, fixed: Boolean(edited) },
			{ name: 'write', label: t('Write'), help: t('empty: allows nothing') },
			{ name: 'read', label: t('Read'), help: t('empty: allows nothing') },
		],
		reread: async (v) => {
			const { value, condition } = await readIfPresent(pathOf(v));
			return { values: valuesOf(namesIn(v), value ?? []), condition };
		},
		run: async (v, { condition }) => {
			await ask('PUT', pathOf(v), { exchange: v.exchange, write: v.write, read: v.read }, condition);
			return t('Saved the permission of {user} in {vhost}.', v);
		},
	};
}

/** @param {Context} c @param {Obj} p @param {string} path @param {string} loses */
const buttons = (c, p, path, loses) =>
	commands(c, p.user, p.vhost) &&
	h('span.buttons', null, editButton(c, editKey(p)), action(c, { key: `revoke ${path}`, label: t('Revoke'), quiet: true, loses, run: () => deleteUnchanged(path, p) }));

/** @param {Context} c @param {Side} side @param {Obj[]} all */
export function permissions(c, side, all) {
	const permit = permissionForm(c, side, all);
	return h(
		'section',
		{ key: 'permissions' },
		h('div.heads', null, h('h2', null, t('Permissions')), opener(c, permit)),
		h(
			'p.words',
			null,
			t('Each permission is a regular expression for queue and exchange names. “.*” allows everything; an empty pattern allows nothing.'),
		),
		small(
			[side.vhost === undefined ? t('Virtual host') : t('User'), t('Configure'), t('Write'), t('Read'), ''],
			all.map((p) => [
				shown(c, side, p),
				pattern(p.configure),
				pattern(p.write),
				pattern(p.read),
				buttons(c, p, at`permissions/${p.vhost}/${p.user}`, t('{name} will lose access to {vhost}.', { name: p.user, vhost: p.vhost })),
			]),
			side.vhost === undefined ? t('{name} has no permissions and cannot connect.', { name: side.user ?? '' }) : t('No user has permissions in this virtual host.'),
		),
		form(c, permit),
		all.map((p) => form(c, permissionForm(c, side, all, p))),
	);
}

/** @param {Context} c @param {Side} side @param {Obj[]} all */
export function topicPermissions(c, side, all) {
	const permit = topicForm(c, side, all);
	return h(
		'section',
		{ key: 'topics' },
		h('div.heads', null, h('h2', null, t('Topic permissions')), opener(c, permit)),
		h('p.words', null, t('Topic permissions restrict the routing keys that a user can use on a topic exchange.')),
		small(
			[side.vhost === undefined ? t('Virtual host') : t('User'), t('Exchange'), t('Write'), t('Read'), ''],
			all.map((p) => [
				shown(c, side, p),
				p.exchange || t('(default exchange)'),
				pattern(p.write),
				pattern(p.read),
				buttons(c, p, at`topic-permissions/${p.vhost}/${p.user}/${p.exchange}`, t('This lifts the restriction: {user} can then use every routing key on {exchange} in {vhost}.', p)),
			]),
			t('No topic permissions are set, so all routing keys are allowed.'),
		),
		form(c, permit),
		all.map((p) => form(c, topicForm(c, side, all, p))),
	);
}
