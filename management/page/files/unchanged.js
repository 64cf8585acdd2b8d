// Binds the deletion of a definition to what the user was shown. Lists have no ETags, so the object is read again and compared.

import { ask, readForChange, Refusal } from './api.js';
import { stringify } from './json.js';
import { t } from './texts.js';

/** @typedef {import('./api.js').Obj} Obj */

const ofPolicy = ['pattern', 'apply-to', 'priority', 'definition'];

/** The fields that define an object, by the first part of its path. @type {Record<string, string[]>} */
const defining = {
	users: ['tags', 'password_hash'],
	vhosts: ['description', 'tags', 'default_queue_type'],
	permissions: ['configure', 'write', 'read'],
	'topic-permissions': ['exchange', 'write', 'read'],
	policies: ofPolicy,
	'operator-policies': ofPolicy,
	parameters: ['value'],
};

/** Returns the condition under which a request applies only to the object as it was shown. @param {string} path @param {Obj} shown */
export async function ifUnchanged(path, shown) {
	const [kind, ...names] = path.split('/');
	const textOf = (/** @type {Obj} */ x) => stringify(defining[kind].map((field) => x[field] ?? null));

	// The topic permissions of a user in a virtual host are read as one list, and share their ETag.
	const { value, condition } = await readForChange([kind, ...names.slice(0, kind === 'topic-permissions' ? 2 : undefined)].join('/'));
	if ([value].flat().some((x) => textOf(x) === textOf(shown))) return condition;

	throw new Refusal(412, t('Nothing was deleted, because somebody has changed this meanwhile'));
}

/** @param {string} path @param {Obj} shown @returns {Promise<void>} */
export const deleteUnchanged = async (path, shown) => ask('DELETE', path, undefined, await ifUnchanged(path, shown));
