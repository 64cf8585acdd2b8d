// The largest queues and vhosts, and how long the disk space lasts.

import { h } from './dom.js';
import { link } from './address.js';
import { bytes, duration } from './format.js';
import { small } from './rows.js';
import { t } from './texts.js';

/** @typedef {import('./api.js').Obj} Obj */

/** @param {Obj | undefined} space from the overview */
export function spaceSection(space) {
	if (!space?.queues.length) return null;
	const queues = space.queues.map((/** @type {Obj} */ q) => [queueName(q), q.vhost, bytes(q.bytes)]);
	const vhosts = space.vhosts.map((/** @type {Obj} */ v) => [
		v.name,
		v.max_bytes === undefined ? bytes(v.bytes) : t('{used} of {limit}', { used: bytes(v.bytes), limit: bytes(v.max_bytes) }),
	]);
	return h(
		'section.space',
		{ key: 'space' },
		h('h2', null, t('Largest queues and virtual hosts')),
		space.disks && h('p.words', null, outlook(space.disks[0])),
		h(
			'div.panels',
			null,
			h('div', null, small([t('Queue'), t('Virtual host'), t('Size')], queues)),
			vhosts.length > 0 && h('div', null, small([t('Virtual host'), t('Size')], vhosts)),
		),
	);
}

/** @param {Obj} q */
function queueName(q) {
	const mark = { transient: t('transient'), stream: t('stream'), delayed: t('delayed messages') }[/** @type {string} */ (q.kind)];
	const name = q.kind === 'internal' ? q.name : h('a', { href: link([q.kind === 'delayed' ? 'exchanges' : 'queues', q.vhost, q.name]) }, q.name);
	return [name, ' ', mark && h('span.mark', null, mark)];
}

/** @param {Obj} disk */
function outlook(disk) {
	const values = { node: disk.node, headroom_bytes: bytes(disk.headroom_bytes + (disk.kept_bytes ?? 0)) };
	if (disk.headroom_bytes === 0) return t('{node} has no disk space left for messages.', values);
	if (disk.seconds_left === undefined) return t('{node} has {headroom_bytes} of disk space left for messages, and their size is not growing noticeably.', values);
	return t('{node} has {headroom_bytes} of disk space left for messages. At their present growth of {growth_bytes}/s, that lasts {left_ms}.', {
		...values,
		growth_bytes: bytes(disk.growth_bytes_per_second),
		left_ms: duration(disk.seconds_left * 1000),
	});
}
