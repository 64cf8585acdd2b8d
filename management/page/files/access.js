// Checks a user’s permissions for a name, and shows the pattern that decides.

import { h } from './dom.js';
import { get } from './api.js';
import { form, usualVHost } from './form.js';
import { small } from './rows.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

/** @param {Context} c @param {string} user */
export function mayDo(c, user) {
	/** @type {Obj | undefined} */
	const found = c.state.access;
	return h(
		'section',
		{ key: 'access' },
		h('h2', null, t('Check the permissions of {user}', { user })),
		form(c, {
			key: 'access',
			open: t('Check permissions'),
			always: true,
			silent: true,
			values: { vhost: usualVHost(c) },
			fields: [
				{ name: 'vhost', label: t('Virtual host'), kind: 'choice', options: c.vhosts.map((x) => [x.name, x.name]) },
				{ name: 'name', label: t('Queue or exchange'), needed: true, help: t('It does not have to exist') },
				{ name: 'key', label: t('Routing key'), help: t('Only used for topic permissions') },
			],
			run: async (v) => {
				c.state.access = null;
				const key = v.key ?? '';
				c.state.access = { key, ...(await get('warren/access', { vhost: v.vhost, name: v.name, user, routing_key: key })) };
			},
		}),
		found && h('div.answer', { key: 'rights', role: 'status' }, answer(found)),
	);
}

/** @param {Obj} found */
function answer({ user, vhost, name, key, has_access, rights }) {
	if (!has_access) return h('p.card', null, t('{name} has no access to virtual host {vhost}.', { name: user, vhost }));
	/** @type {Record<string, [string, string]>} */
	const words = {
		configure: [t('declare and delete'), t('Configure')],
		write: [t('publish, or bind to it'), t('Write')],
		read: [t('consume, purge, or bind from it'), t('Read')],
		'write-key': [t('publish with routing key “{key}”', { key }), t('Topic write')],
		'read-key': [t('bind with routing key “{key}”', { key }), t('Topic read')],
	};
	return small(
		[name, t('Allowed'), t('Permission'), t('Pattern')],
		rights.map((/** @type {Obj} */ r) => [
			words[r.does]?.[0] ?? r.does,
			r.granted ? h('span.good', null, '✓ ', t('yes')) : h('span.bad', null, '✕ ', t('no')),
			words[r.does]?.[1],
			r.pattern ? h('code', null, r.pattern) : h('span.muted', null, t('empty: allows nothing')),
		]),
	);
}
