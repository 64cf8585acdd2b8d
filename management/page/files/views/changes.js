// Recent changes, with their user, time and source.

import { h } from '../dom.js';
import { link } from '../address.js';
import { moment } from '../format.js';
import { toThe } from '../role.js';
import { list, table } from '../table.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

export const title = () => t('Changes');

/** @param {Context} c */
export const load = (c) => list(c, 'warren/changes', c.query.vhost ? { vhost: c.query.vhost } : {});

/** @param {Context} c @param {Obj} data */
export function show(c, data) {
	const deeds = words();
	return [
		h('h1', null, t('Changes')),
		h('p.words', null, t('The latest 500 changes. Objects that last only as long as a connection or a node are omitted.')),
		table(c, data, {
			name: 'changes',
			key: (x) => `${x.timestamp} ${x.action} ${x.vhost} ${x.name} ${x.detail}`,
			empty: t('No changes are recorded.'),
			columns: [
				{ id: 'time', label: t('Time'), show: (x) => moment(x.timestamp) },
				{ id: 'user', label: t('User'), show: (x) => (x.user ? toThe(c, 'users', x.user) : '–') },
				{ id: 'action', label: t('Change'), show: (x) => h('span', { title: x.action }, deeds[x.action] ?? x.action) },
				{
					id: 'name',
					label: t('Name'),
					show: (x) => [
						thing(c, x),
						x.name && x.vhost && x.vhost !== '/' && h('small', null, ` ${x.vhost}`),
						x.others > 0 && h('small', null, ` ${t('and {n} more', { n: x.others })}`),
					],
				},
				{
					id: 'from',
					label: t('Source'),
					show: (x) => [
						x.address && h('span', { title: x.address }, x.address.replace(/:\d+$/, ''), ' '),
						h('small', null, { amqp: 'AMQP', http: 'HTTP', ctl: 'warren ctl' }[/** @type {'amqp'} */ (x.via)] ?? x.via),
					],
				},
				{ id: 'detail', label: t('Details'), show: (x) => x.detail && h('small.long', null, unquoted(x.detail)) },
			],
		}),
	];
}

/** What was changed, with a link if it may still be there. @param {Context} c @param {Obj} x */
function thing(c, x) {
	const name = x.name || x.vhost;
	const [kind, deed] = x.action.split('.');
	const all = c.may('administrator');
	const permission = all ? ['users', x.name] : ['vhosts', x.vhost];
	/** @type {Record<string, string[] | false>} */
	const places = {
		queue: ['queues', x.vhost, x.name],
		exchange: ['exchanges', x.vhost, x.name],
		vhost: ['vhosts', x.vhost],
		user: all && ['users', x.name],
		permission,
		topic_permission: permission,
		policy: ['policies'],
	};
	const to = deed !== 'delete' && places[kind];
	return to ? h('a', { href: link(to) }, name) : name;
}

/** Patterns are quoted as in programs, with two \ for one. @param {string} text */
const unquoted = (text) =>
	text.replace(/"(?:[^"\\]|\\.)*"/g, (quoted) => {
		try {
			return `“${JSON.parse(quoted)}”`;
		} catch {
			return quoted;
		}
	});

/** @returns {Record<string, string>} */
const words = () => ({
	'vhost.put': t('Virtual host saved'),
	'vhost.delete': t('Virtual host deleted'),
	'user.put': t('User saved'),
	'user.add': t('User added'),
	'user.password': t('Password changed'),
	'user.tags': t('Tags changed'),
	'user.delete': t('User deleted'),
	'permission.set': t('Permission set'),
	'permission.clear': t('Permission revoked'),
	'topic_permission.set': t('Topic permission set'),
	'topic_permission.clear': t('Topic permission revoked'),
	'policy.set': t('Policy saved'),
	'policy.clear': t('Policy deleted'),
	'tracing.set': t('Tracing changed'),
	'parameter.set': t('Parameter set'),
	'parameter.clear': t('Parameter deleted'),
	'exchange.declare': t('Exchange declared'),
	'exchange.delete': t('Exchange deleted'),
	'exchange.bind': t('Exchange bound'),
	'exchange.unbind': t('Exchange unbound'),
	'queue.declare': t('Queue declared'),
	'queue.delete': t('Queue deleted'),
	'queue.change': t('Queue changed'),
	'queue.finish_change': t('Change of a queue finished'),
	'queue.pause': t('Queue paused'),
	'queue.resume': t('Queue resumed'),
	'queue.purge': t('Queue purged'),
	'queue.replay': t('Messages replayed'),
	'trash.undo': t('Removal undone'),
	'trash.erase': t('Erased from the trash'),
	'queue.bind': t('Queue bound'),
	'queue.unbind': t('Queue unbound'),
});
