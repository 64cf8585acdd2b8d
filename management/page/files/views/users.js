// The list of users.

import { h } from '../dom.js';
import { ask, at, get } from '../api.js';
import { link } from '../address.js';
import { bulk } from '../bulk.js';
import { form, opener, usualVHost } from '../form.js';
import { ofVHost, restrictedTag } from '../role.js';
import { list } from '../rows.js';
import { table } from '../table.js';
import { t } from '../texts.js';
import { deleteUnchanged } from '../unchanged.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

export const title = () => t('Users');

/** @param {Context} c */
export async function load(c) {
	const [users, permissions] = await Promise.all([
		list(c, 'users'),
		get('permissions', { columns: 'user,vhost' }), // all: who is on none of its pages would seem to have none
	]);
	return { users, permissions };
}

/** What a tag allows on this page. @returns {[string, string][]} */
const tags = () => [
	['', t('no tag: no access to the web UI')],
	[restrictedTag, t('restricted-management: sees only permitted objects')],
	['management', t('management: access to the user’s virtual hosts')],
	['policymaker', t('policymaker: also manages policies')],
	['monitoring', t('monitoring: also sees all connections and nodes')],
	[ofVHost, t('administrator of one virtual host')],
	['administrator', t('administrator: full access')],
];

/**
 * The fields for the tag of a user. One who has several, or other ones, may keep them.
 * @param {Context} c
 * @param {string[]} [now]
 * @returns {import('../fields.js').Field[]}
 */
export function tagFields(c, now = []) {
	const { tags: kept } = tagValues(c, now);
	const options = tags().some(([tag]) => tag === kept) ? tags() : [/** @type {[string, string]} */ ([kept, kept]), ...tags()];
	return [
		{ name: 'tags', label: t('Tag'), kind: 'choice', options },
		{
			name: 'of',
			label: t('Administered virtual host'),
			kind: 'choice',
			options: c.vhosts.map((x) => [x.name, x.name]),
			when: (v) => v.tags === ofVHost,
		},
	];
}

/** What these fields begin with. @param {Context} c @param {string[]} now */
export function tagValues(c, now) {
	const of = now.length === 1 && c.vhosts.find((x) => now[0] === ofVHost + x.name);
	return { tags: of ? ofVHost : now.join(','), of: of ? of.name : usualVHost(c) };
}

/** The tags that these fields say. @param {Obj} v @returns {string} */
export const chosen = (v) => (v.tags === ofVHost ? ofVHost + v.of : v.tags);

/** @param {Context} c @returns {import('../form.js').Form} */
function newUser(c) {
	const grants = (/** @type {Obj} */ v) => Boolean(v.access);
	return {
		key: 'user',
		open: t('Add user'),
		values: (edits) => ({ ...tagValues(c, []), access: '', vhost: edits.tags === ofVHost && edits.of ? edits.of : usualVHost(c) }),
		fields: [
			{ name: 'name', label: t('Name'), needed: true },
			{ name: 'password', label: t('Password'), kind: 'password', needed: true },
			...tagFields(c),
			{
				name: 'access',
				label: t('Permissions'),
				kind: 'choice',
				options: [
					['', t('none yet')],
					['pattern', t('for the names that match a pattern')],
					['all', t('for everything in a virtual host')],
				],
				help: t('A user needs permissions to connect. You can also set them later.'),
			},
			{ name: 'vhost', label: t('Virtual host'), kind: 'choice', options: c.vhosts.map((x) => [x.name, x.name]), when: grants },
			{
				name: 'pattern',
				label: t('Pattern'),
				needed: true,
				help: t('A regular expression. For example, ^orders\\. matches names that start with “orders.”'),
				when: (v) => v.access === 'pattern',
			},
		],
		run: async (v) => {
			const pattern = v.access === 'all' ? '.*' : v.pattern;
			const permissions = grants(v) ? { [v.vhost]: { configure: pattern, write: pattern, read: pattern } } : undefined;
			await ask('PUT', at`users/${v.name}`, { password: v.password, tags: chosen(v), permissions });
			return grants(v) ? t('Added {name}, with permissions in {vhost}.', v) : t('Added {name}, without permissions.', v);
		},
	};
}

/** No request succeeds after the deletion of the own user. @param {Context} c @param {Obj[]} users */
const ownLast = (c, users) => users.toSorted((a, b) => Number(a.name === c.user.name) - Number(b.name === c.user.name));

/** @param {Context} c @param {string[]} names of the users that are about to be deleted */
export const ownDeletion = (c, names) => names.includes(c.user.name) && [' ', h('b', null, t('This deletes your own user, and ends your session.'))];

/** @param {Context} c @param {{users: Obj, permissions: Obj[]}} data */
export function show(c, { users, permissions }) {
	const make = newUser(c);
	return [
		h('div.heads', null, h('h1', null, t('Users')), opener(c, make)),
		form(c, make),
		table(c, users, {
			name: 'users',
			key: (x) => x.name,
			columns: [
				{ id: 'name', label: t('Name'), sort: 'name', show: (x) => h('a', { href: link(['users', x.name]) }, x.name) },
				{ id: 'tags', label: t('Tags'), sort: 'tags', show: (x) => x.tags.join(', ') || '–' },
				{
					id: 'vhosts',
					label: t('Virtual hosts'),
					show: (x) =>
						permissions
							.filter((p) => p.user === x.name)
							.map((p) => p.vhost)
							.join(', ') || h('span.warn', null, t('no access')),
				},
				{ id: 'password', label: t('Password'), show: (x) => (x.password_hash ? t('set') : t('not set')) },
			],
			actions: (some) =>
				bulk(c, ownLast(c, some), {
					key: 'selected delete',
					label: t('Delete {n|user|{n} users}', { n: some.length }),
					loses: [t('Their permissions will be deleted, and their connections will be closed.'), ownDeletion(c, some.map((x) => x.name))],
					keyOf: (x) => x.name,
					nameOf: (x) => x.name,
					each: (x) => deleteUnchanged(at`users/${x.name}`, x),
					done: t('Deleted:'),
				}),
		}),
	];
}
