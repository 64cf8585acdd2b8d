// The table of views: their addresses, their files and their entries in the navigation.

import { t } from './texts.js';

/**
 * @typedef {object} Entry
 * @property {string} at the first part of the address
 * @property {Record<number, string>} files the file in views/, by the number of names that follow in the address
 * @property {() => string} name
 * @property {'' | 'messaging' | 'clients' | 'cluster' | 'access' | 'foot'} [group] its place in the navigation; without one it is not listed
 * @property {string} [tag] the tags, separated by spaces, of which a user needs one to see the entry
 * @property {boolean} [ofVHost] whether administrators of a virtual host see it too
 * @property {string} [icon] an SVG path on a grid of 20
 */

/** @type {Entry[]} */
export const views = [
	{ at: '', files: { 0: 'overview' }, name: () => t('Overview'), group: '', icon: 'M3 10l7-6 7 6M5 9v8h10V9' },
	{ at: 'timeline', files: { 0: 'timeline' }, name: () => t('Timeline'), group: '', icon: 'M2 10h4l2-5 4 10 2-5h4' },

	{ at: 'map', files: { 0: 'map', 1: 'map' }, name: () => t('Map'), group: 'messaging', icon: 'M2 8h4v4H2zM14 3h4v4h-4zM14 13h4v4h-4zM6 10c5 0 3-5 8-5M6 10c5 0 3 5 8 5' },
	{ at: 'queues', files: { 0: 'queues', 2: 'queue' }, name: () => t('Queues'), group: 'messaging', icon: 'M3 5h14M3 10h14M3 15h9' },
	{ at: 'exchanges', files: { 0: 'exchanges', 2: 'exchange' }, name: () => t('Exchanges'), group: 'messaging', icon: 'M3 10h5l4-5h5M8 10l4 5h5' },
	{ at: 'dead-letters', files: { 0: 'deadletters' }, name: () => t('Dead letters'), group: 'messaging', icon: 'M3 11l2-7h10l2 7v5H3zM3 11h4l1 2h4l1-2h4' },
	{ at: 'find-message', files: { 0: 'findmessage' }, name: () => t('Find a message'), group: 'messaging', icon: 'M9 4a5 5 0 1 0 0 10A5 5 0 0 0 9 4M13 13l4 4' },
	{ at: 'trash', files: { 0: 'trash' }, name: () => t('Trash'), group: 'messaging', icon: 'M4 6h12M8 6V3.5h4V6M5.5 6l.7 11h7.6l.7-11M8.5 9v5M11.5 9v5' },
	{ at: 'links', files: { 0: 'links' }, name: () => t('Links'), group: 'messaging', tag: 'monitoring policymaker', ofVHost: true, icon: 'M3 7h14l-3-3M17 13H3l3 3' },

	{ at: 'connections', files: { 0: 'connections', 1: 'connection' }, name: () => t('Connections'), group: 'clients', icon: 'M7 13l6-6M8 5l2-2a4 4 0 0 1 6 6l-2 2M12 15l-2 2a4 4 0 0 1-6-6l2-2' },
	{ at: 'channels', files: { 0: 'channels', 1: 'channel' }, name: () => t('Channels'), group: 'clients', icon: 'M4 3v14M10 3v14M16 3v14' },
	{ at: 'consumers', files: { 0: 'consumers' }, name: () => t('Consumers'), group: 'clients', icon: 'M3 10h10M9 6l4 4-4 4M17 4v12' },
	{ at: 'mqtt', files: { 0: 'mqtt' }, name: () => 'MQTT', group: 'clients', icon: 'M4 16h.01M4 10a6 6 0 0 1 6 6M4 4a12 12 0 0 1 12 12' },

	{ at: 'nodes', files: { 0: 'nodes', 1: 'node' }, name: () => t('Nodes'), group: 'cluster', tag: 'monitoring', icon: 'M3 4h14v5H3zM3 11h14v5H3zM6 6.5h1M6 13.5h1' },
	{ at: 'policies', files: { 0: 'policies' }, name: () => t('Policies'), group: 'cluster', tag: 'policymaker', ofVHost: true, icon: 'M5 3h10v14H5zM8 7h4M8 10h4' },
	{ at: 'limits', files: { 0: 'limits' }, name: () => t('Limits'), group: 'cluster', tag: 'administrator', ofVHost: true, icon: 'M3 15a7 7 0 1 1 14 0M10 15l4-5' },
	{ at: 'definitions', files: { 0: 'definitions' }, name: () => t('Definitions'), group: 'cluster', tag: 'administrator', icon: 'M10 3v9M6 9l4 4 4-4M4 17h12' },

	{ at: 'users', files: { 0: 'users', 1: 'user' }, name: () => t('Users'), group: 'access', tag: 'administrator', icon: 'M10 10a3 3 0 1 0 0-6 3 3 0 0 0 0 6M4 17c0-6 12-6 12 0' },
	{ at: 'vhosts', files: { 0: 'vhosts', 1: 'vhost' }, name: () => t('Virtual hosts'), group: 'access', icon: 'M3 6h5l2 2h7v9H3z' },

	{ at: 'help', files: { 0: 'help' }, name: () => t('Help'), group: 'foot', icon: 'M10 3a7 7 0 1 0 0 14 7 7 0 0 0 0-14M8 8.2a2 2 0 1 1 2.8 1.8c-.5.3-.8.6-.8 1.2M10 13.7h.01' },
];

/** Returns the file of the view at a path, if there is one. @param {string[]} path */
export const fileOf = (path) => views.find((v) => v.at === (path[0] ?? ''))?.files[Math.max(0, path.length - 1)];

/** Other names of views: addresses of RabbitMQ's web UI, and names from the HTTP API. */
const aliases = new Map([
	['overview', ''],
	['login', ''],
	['cluster-name', 'nodes'],
	['vhost-limits', 'limits'],
	['user-limits', 'limits'],
	['operator-policies', 'policies'],
	['permissions', 'users'],
	['shovels', 'links'],
	['dynamic-shovels', 'links'],
	['federation', 'links'],
]);

/** Addresses that stand for one kind of event in the timeline. */
const selections = new Map([
	['changes', 'change'],
	['refusals', 'client_error'],
]);

/**
 * Returns the place to show instead of a path that has no view of its own, if there is one.
 * @param {string[]} path
 * @returns {import('./address.js').Place | null}
 */
export function redirect(path) {
	const [at, vhost] = path;
	const show = selections.get(at);
	if (show) return { path: ['timeline'], query: { show, since: 'all' } };
	const alias = aliases.get(at);
	if (alias !== undefined) return { path: alias ? [alias] : [], query: {} };
	const inVHost = at === 'policies' ? path.length > 1 : ['queues', 'exchanges'].includes(at) && path.length === 2;
	return inVHost ? { path: [at], query: { vhost } } : null;
}
