// The limits of virtual hosts and users.

import { h } from '../dom.js';
import { ask, at, get, ifMatch } from '../api.js';
import { action } from '../action.js';
import { bytes, exact, exactBytes } from '../format.js';
import { editButton, form, opener, usualVHost } from '../form.js';
import { administered, administers } from '../role.js';
import { small } from '../rows.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

export const title = () => t('Limits');

/** @param {Context} c */
export async function load(c) {
	const all = c.may('administrator');
	const [vhosts, users, names] = await Promise.all([
		get('vhost-limits'),
		all ? get('user-limits') : [],
		all ? get('users', { columns: 'name' }) : [],
	]);
	return { vhosts, users, names };
}

/** @returns {Record<string, string>} */
const words = () => ({ 'max-connections': t('connections'), 'max-queues': t('queues'), 'max-channels': t('channels'), 'max-bytes': t('size of messages') });

/** @param {Context} c @param {{vhosts: Obj[], users: Obj[], names: Obj[]}} data */
export function show(c, { vhosts, users, names }) {
	const own = administered(c);
	const all = c.may('administrator');
	const ofVHost = limitForm('vhost', t('Add virtual host limit'), own, usualVHost({ ...c, vhosts: own }), ['max-connections', 'max-queues', 'max-bytes']);
	const ofUser = limitForm('user', t('Add user limit'), names, names[0]?.name, ['max-connections', 'max-channels']);
	return [
		h('div.heads', null, h('h1', null, t('Limits')), h('span.buttons', null, own.length > 0 && opener(c, ofVHost), all && opener(c, ofUser))),
		h('p.words', null, t('At a limit, new connections, channels or queues are refused. Existing ones stay.'), ' ', t('At the limit for the size of messages, publishers wait.')),
		form(c, ofVHost),
		all && form(c, ofUser),
		h('h2', null, t('Virtual hosts')),
		rows(c, 'vhost', vhosts),
		all && [h('h2', null, t('Users')), rows(c, 'user', users)],
	];
}

/** @typedef {{kind: 'vhost' | 'user', name: string, limit: string, n: number, used?: number}} Limit */

/** @param {'vhost' | 'user'} kind @param {Obj[]} all as the API lists them @returns {Limit[]} */
const limitsOf = (kind, all) => all.flatMap((x) => Object.entries(x.value).map(([limit, n]) => ({ kind, name: x[kind], limit, n, used: x.used_bytes })));

/** @param {Obj} x */
const pathOf = (x) => at`${x.kind}-limits/${x.name}/${x.limit}`;

/** The ETag of a limit is its value. @param {Limit} x */
const conditionOf = (x) => ifMatch(`"${x.n}"`);

/** @param {Limit} x */
const inWords = (x) => (x.limit === 'max-bytes' ? quota(x.n, x.used) : `${exact(x.n)} ${words()[x.limit] ?? x.limit}`);

/** @param {Context} c @param {'vhost' | 'user'} kind @param {Obj[]} all */
function rows(c, kind, all) {
	const limits = limitsOf(kind, all);
	/** @param {Limit} x */
	const lifting = (x) =>
		action(c, {
			key: pathOf(x),
			label: t('Remove limit'),
			quiet: true,
			loses: t('This lifts the limit of {name}: {limit}.', { name: x.name, limit: inWords(x) }),
			run: () => ask('DELETE', pathOf(x), undefined, conditionOf(x)),
		});
	const row = (/** @type {Limit} */ x) => [
		x.name,
		inWords(x),
		(kind === 'user' || administers(c, x.name)) && h('span.buttons', null, editButton(c, `edit ${pathOf(x)}`), lifting(x)),
	];
	return [small([t('Name'), t('Maximum'), ''], limits.map(row), t('There are no limits.')), limits.map((x) => form(c, editForm(x)))];
}

/** @param {number} limit @param {number | undefined} used */
function quota(limit, used) {
	if (limit < 0) return t('any size of messages');
	const size = exactBytes(limit);
	return used === undefined ? t('{size} of messages', { size }) : t('{size} of messages ({used} in use)', { size, used: bytes(used) });
}

/** The node reads the text. It would take a negative number for no limit. @param {string} text */
function bodyOf(text) {
	if (text.trim().startsWith('-')) throw new Error(t('The maximum cannot be negative. To lift a limit, remove it.'));
	return { value: text };
}

/** @param {'vhost' | 'user'} kind @param {string} open @param {Obj[]} names @param {string} name the usual one @param {string[]} limits @returns {import('../form.js').Form} */
function limitForm(kind, open, names, name, limits) {
	return {
		key: kind,
		open,
		submit: t('Set limit'),
		values: { [kind]: name, limit: limits[0] },
		fields: [
			{
				name: kind,
				label: kind === 'vhost' ? t('Virtual host') : t('User'),
				kind: 'choice',
				options: names.map((x) => [x.name, x.name]),
			},
			{ name: 'limit', label: t('Limit'), kind: 'choice', options: limits.map((x) => [x, words()[x]]) },
			{ name: 'value', label: t('Maximum'), needed: true, help: kind === 'vhost' ? t('0 refuses all. A size can have a unit, as in 10 GiB') : t('0 refuses all') },
		],
		run: async (v) => {
			await ask('PUT', pathOf({ kind, name: v[kind], limit: v.limit }), bodyOf(v.value));
			return t('Saved');
		},
	};
}

/** @param {Limit} x @returns {import('../form.js').Form} */
const editForm = (x) => ({
	key: `edit ${pathOf(x)}`,
	open: t('Set limit'),
	values: { name: x.name, value: String(x.n) },
	fields: [
		{ name: 'name', label: x.kind === 'vhost' ? t('Virtual host') : t('User'), fixed: true },
		{ name: 'value', label: `${t('Maximum')}: ${words()[x.limit] ?? x.limit}`, needed: true },
	],
	reread: async () => {
		const present = limitsOf(x.kind, await get(at`${x.kind}-limits/${x.name}`)).find((y) => y.limit === x.limit) ?? x;
		return { values: { name: x.name, value: String(present.n) }, condition: conditionOf(present) };
	},
	run: async (v, { condition }) => {
		await ask('PUT', pathOf(x), bodyOf(v.value), condition);
		return t('Saved');
	},
});
