// The data of the views that an operator needs in an outage. The page keeps it fresh even if
// those views are not open; see lastknown.js.

import { at, get, maybe } from './api.js';
import { samples } from './chart.js';
import { facts, readAndKeep, recall, refreshMs } from './lastknown.js';
import { list } from './rows.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./lastknown.js').Source} Source */

/** @type {Source} */
export const overviewSource = {
	subject: ({ query: q }) => ['overview', q.vhost, q.range],
	read: (c) => get('overview', { vhost: c.query.vhost, ...samples(c.query, 'lengths', 'msg_rates') }),
};

/** @type {Source} */
export const queuesSource = {
	subject: ({ query: q }) => ['queues', q.vhost, q.only, q.page, q.name, q.regex, q.sort, q.reverse],
	read: (c) => list(c, c.query.vhost ? at`queues/${c.query.vhost}` : 'queues', { only: c.query.only, lengths_age: 600, lengths_incr: 10 }),
	unknowns: (data) => data.items.filter((/** @type {Obj} */ q) => q.messages === undefined).length,
};

/** @type {Source} */
export const nodesSource = {
	subject: () => ['nodes'],
	read: async () => {
		const [nodes, groups] = await Promise.all([get('nodes'), maybe('warren/groups', { count_queues: true })]);
		return { nodes, groups: groups ?? [] };
	},
};

/** Reads each source without a filter, at most once in refreshMs. @param {Context} c */
export function refreshSources(c) {
	if (Date.now() - (facts().refreshedAt ?? 0) < refreshMs || c.diagnosis?.anonymous) return;
	facts().refreshedAt = Date.now();
	/** @type {Context} */
	const plain = { ...c, query: c.query.vhost ? { vhost: c.query.vhost } : {} };
	const all = [overviewSource, queuesSource, ...(c.may('monitoring') ? [nodesSource] : [])];
	const old = all.filter((source) => Date.now() - (recall(plain, source)?.at ?? 0) > refreshMs / 2);
	Promise.allSettled(old.map((source) => readAndKeep(plain, source)));
}
