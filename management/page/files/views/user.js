// One user: permissions, password and tags.

import { h } from '../dom.js';
import { ask, at, get, readForChange } from '../api.js';
import { mayDo } from '../access.js';
import { action } from '../action.js';
import { link } from '../address.js';
import { form, opener } from '../form.js';
import { heading } from '../heading.js';
import { permissions, topicPermissions } from '../permissions.js';
import { t } from '../texts.js';
import { deleteUnchanged } from '../unchanged.js';
import { chosen, ownDeletion, tagFields, tagValues } from './users.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

/** @param {Context} c */
export const title = (c) => c.path[0];

/** @param {Context} c */
export async function load(c) {
	const path = at`users/${c.path[0]}`;
	const [user, all, topics] = await Promise.all([
		get(path),
		get(`${path}/permissions`),
		get(`${path}/topic-permissions`),
	]);
	return { user, all, topics };
}

/** @param {Context} c @param {Obj} u @returns {import('../form.js').Form} */
const changeForm = (c, u) => ({
	key: 'change',
	open: t('Change password or tags'),
	submit: t('Save user'),
	values: tagValues(c, u.tags),
	fields: [
		{
			name: 'password',
			label: t('New password'),
			kind: 'password',
			help: t('Leave empty to keep the password. A new password ends the user’s web UI sessions.'),
		},
		...tagFields(c, u.tags),
	],
	beside: (v) => u.name === c.user.name && chosen(v) !== u.tags.join(',') && h('p.bad', null, t('This is your own user. Without the tag administrator, you cannot change it back.')),
	reread: async () => {
		const present = await readForChange(at`users/${u.name}`);
		return { ...present, values: tagValues(c, present.value.tags) };
	},
	run: async (v, { value, values, condition }) => {
		const password = v.password ? { password: v.password } : { password_hash: value.password_hash, hashing_algorithm: value.hashing_algorithm };
		await ask('PUT', at`users/${u.name}`, { tags: chosen(v) === chosen(values) ? value.tags : chosen(v), ...password }, condition);
		return t('Saved');
	},
});

/** @param {Context} c @param {{user: Obj, all: Obj[], topics: Obj[]}} data */
export function show(c, { user: u, all, topics }) {
	const change = changeForm(c, u);
	return [
		h(
			'div.heads',
			null,
			heading(
				'users',
				t('Users'),
				u.name,
				u.tags.map((/** @type {string} */ x) => h('span.mark', null, x)),
			),
			h(
				'span.buttons',
				null,
				h('a', { href: link(['timeline'], { show: 'client_error', since: 'all', name: u.name, vhost: '' }) }, t('Refusals')),
				opener(c, change),
				action(c, {
					key: 'delete',
					label: t('Delete user'),
					loses: [t('The permissions of {name} will be deleted, and the user’s connections will be closed.', { name: u.name }), ownDeletion(c, [u.name])],
					run: async () => {
						await deleteUnchanged(at`users/${u.name}`, u);
						location.hash = link(['users']);
					},
				}),
			),
		),
		form(c, change),
		permissions(c, { user: u.name }, all),
		mayDo(c, u.name),
		topicPermissions(c, { user: u.name }, topics),
	];
}
