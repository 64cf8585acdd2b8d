// What operators may do by their tags, so that nobody sees a button that would be refused.
// The node has the last word.

import { h } from './dom.js';
import { link } from './address.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

/** Begins the tag of who administers one virtual host. */
export const ofVHost = 'administrator:';

export const restrictedTag = 'restricted-management';

/** Whoever has one of these sees all of a virtual host. */
const whole = ['administrator', 'monitoring', 'policymaker', 'management'];

/** @param {Context} c @param {string} vhost */
export const administers = (c, vhost) => c.may('administrator') || c.user.tags.includes(ofVHost + vhost);

/** The virtual hosts that the user administers. @param {Context} c */
export const administered = (c) => c.vhosts.filter((x) => administers(c, x.name));

/** Whether the user sees only what its permissions match. @param {Context} c @param {string} vhost */
export const restricted = (c, vhost) =>
	c.user.tags.includes(restrictedTag) && !administers(c, vhost) && !c.user.tags.some((tag) => whole.includes(tag));

/**
 * Whether the user may change what another one may do in a virtual host. Administrators are for
 * their own kind.
 * @param {Context} c @param {string} user @param {string} vhost
 */
export const commands = (c, user, vhost) =>
	c.may('administrator') || (administers(c, vhost) && !c.administrators.includes(user));

/** Whether the user may look at what a user's client does in a virtual host. @param {Context} c @param {string} user @param {string} vhost */
export const watches = (c, user, vhost) => user === c.user.name || c.may('monitoring') || administers(c, vhost);

/** Whether the user may close a connection. @param {Context} c @param {Obj} x */
export const mayClose = (c, x) =>
	x.outside_administrator ? c.may('administrator') : x.user === c.user.name || commands(c, x.user, x.vhost);

/** A name that leads to its view, if the user may see that. @param {Context} c @param {'users' | 'nodes'} list @param {string} name */
export const toThe = (c, list, name) =>
	c.may({ users: 'administrator', nodes: 'monitoring' }[list]) ? h('a', { href: link([list, name]) }, name) : name;

/** What the user does not see of connections and channels, if anything. @param {Context} c */
export function hiddenClients(c) {
	if (c.may('monitoring') || (c.query.vhost && administers(c, c.query.vhost))) return false;
	return administered(c).length ? t('You see only your own clients, and those of the virtual hosts that you administer.') : t('You see only your own clients. Those of other users need the tag monitoring.');
}

/** What the user does not see of queues and exchanges, if anything. @param {Context} c */
export function hiddenObjects(c) {
	const shown = c.vhosts.filter((x) => !c.query.vhost || x.name === c.query.vhost);
	if (shown.some((x) => restricted(c, x.name))) return t('You see only what your permissions match.');
	return (!shown.length || shown.some((x) => x.out_of_reach)) && t('You see only the virtual hosts in which you have permissions.');
}
