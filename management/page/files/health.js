// Says in words how a cluster is, what that means, and what to do.

import { link } from './address.js';
import { bytes, duration, exact, short } from './format.js';
import { t } from './texts.js';

/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {{level: 'red' | 'amber' | 'green', text: string, more?: string, to?: string}} Finding */

/**
 * How many nodes may still be lost before some group has no majority.
 * @param {Obj[]} groups
 * @param {Set<string>} up names of nodes that answer
 */
export function spare(groups, up) {
	return Math.min(
		...groups
			.filter((g) => g.replicas.length)
			.map((g) => {
				const voters = g.replicas.filter((/** @type {Obj} */ r) => r.votes !== false); // older builds do not say
				const alive = voters.filter((/** @type {Obj} */ r) => up.has(r.node)).length;
				return alive - (Math.floor(voters.length / 2) + 1);
			}),
	);
}

/**
 * @param {Obj} overview
 * @param {Obj[] | null} nodes null if the user may not see them
 * @param {Obj[] | null} groups
 * @returns {Finding[]} the worst first; the first is the sentence
 */
export function health(overview, nodes, groups) {
	/** @type {Finding[]} */
	const out = [];
	const up = new Set((nodes ?? []).filter((n) => n.running).map((n) => n.name));
	const lost = (nodes ?? []).filter((n) => !n.running);
	const left = groups && nodes ? spare(groups, up) : Infinity;
	if (lost.length) {
		const names = lost.map((n) => n.name).join(', ');
		const longest = Math.max(...lost.map((n) => n.silent_ms ?? 0));
		const text =
			longest > 0
				? t('{names} {n|has|have} not answered for {time}.', { names, n: lost.length, time: duration(longest) })
				: t('{names} {n|does|do} not answer.', { names, n: lost.length });
		const after =
			left < 0
				? t('Some queues have lost their majority: they take and give nothing until a node is back.')
				: left === 0
					? t('Everything goes on. If another node is lost, publishing stops.')
					: t('Everything goes on, and {n|another node|{n} more nodes} may be lost.', { n: left });
		out.push({
			level: left < 0 ? 'red' : 'amber',
			text: `${text} ${after}`,
			more: t(
				'Start it again: it catches up by itself. If its machine is gone for good, take it out with “warren ctl forget_cluster_node {name}” and let a new node join.',
				{ name: lost[0].name },
			),
			to: link(['nodes', lost[0].name]),
		});
	}
	for (const n of nodes ?? []) {
		if (n.mem_alarm)
			out.push({
				level: 'red',
				text: t('{name} is out of memory: it uses {used} of {limit}. Publishers wait.', {
					name: n.name,
					used: bytes(n.mem_used),
					limit: bytes(n.mem_limit),
				}),
				more: t('Let consumers catch up, delete what nobody needs, or give the node more memory.'),
				to: link(['nodes', n.name]),
			});
		if (n.disk_free_alarm)
			out.push({
				level: 'red',
				text: t('{name} has only {free} left on its disk. Publishers wait.', { name: n.name, free: bytes(n.disk_free) }),
				more: t('Publishing goes on by itself once {limit} are free.', { limit: bytes(n.disk_free_limit) }),
				to: link(['nodes', n.name]),
			});
	}
	for (const g of groups ?? []) {
		if (!g.leader && left >= 0)
			out.push({
				level: 'red',
				text: t('Group {id} has no leader. Its queues wait until one is elected.', { id: g.id }),
				to: link(['nodes']),
			});
		for (const r of g.replicas) {
			if (r.damaged)
				out.push({
					level: 'amber',
					text: t('The replica of group {id} on {node} is damaged. The others bring it up.', { id: g.id, node: r.node }),
					to: link(['nodes', r.node]),
				});
		}
	}
	if (!out.length) out.push({ level: 'green', text: well(overview, nodes) });
	const exposed = (nodes ?? []).filter((n) => n.warnings?.length);
	if (exposed.length)
		out.push({
			level: 'amber',
			text: t('The cluster port of {names} is not fully protected.', { names: exposed.map((n) => n.name).join(', ') }),
			more: exposed[0].warnings.join('; '),
			to: link(['nodes', exposed[0].name]),
		});
	return out.sort((a, b) => Number(b.level === 'red') - Number(a.level === 'red'));
}

/** @param {Obj} overview @param {Obj[] | null} nodes */
function well(overview, nodes) {
	const totals = overview.object_totals ?? {};
	const stats = overview.message_stats ?? {};
	const parts = [];
	if (nodes) parts.push(t('{n} {n|node|nodes}', { n: nodes.length }));
	parts.push(t('{n} {n|queue|queues}', { n: totals.queues }).replace(String(totals.queues), exact(totals.queues ?? 0)));
	if (stats.publish_details) {
		parts.push(
			t('{n} messages/s in', { n: short(stats.publish_details.rate) }),
			t('{n} out', { n: short(stats.deliver_get_details?.rate ?? 0) }),
		);
	}
	return `${t('All is well:')} ${parts.join(t(', '))}${t('.')}`;
}

/** How many queues are named for the same reason. */
const alikeMax = 3;

/**
 * What deserves a look among queues, the fullest of which are given.
 * @param {Obj[]} queues
 * @param {Obj} overview
 * @returns {Finding[]}
 */
export function notable(queues, overview) {
	/** @type {Finding[]} */
	const out = [];
	/** @param {Obj} q */
	const to = (q) => link(['queues', q.vhost, q.name]);
	let unread = 0;
	for (const q of queues) {
		const grows = (q.messages_details?.rate ?? 0) > 0;
		if (q.state === 'down')
			out.push({ level: 'red', text: t('{name} has no leader: it takes and gives nothing.', { name: q.name }), to: to(q) });
		else if (q.consumers === 0 && q.messages_ready > 0 && (grows || q.messages_ready >= 1000)) {
			if (++unread > alikeMax) continue;
			out.push({
				level: 'amber',
				text: grows
					? t('{name} grows, and nobody consumes: {n} messages.', { name: q.name, n: short(q.messages_ready) })
					: t('{name} has {n} messages, and nobody consumes.', { name: q.name, n: short(q.messages_ready) }),
				to: to(q),
			});
		} else if (
			q.consumers > 0 &&
			q.messages_unacknowledged > 0 &&
			q.message_stats &&
			!((q.message_stats.ack_details?.rate ?? 0) > 0) &&
			q.messages_ready > 0
		) {
			out.push({
				level: 'amber',
				text: t('The consumers of {name} acknowledge nothing: they hold {n} messages.', {
					name: q.name,
					n: short(q.messages_unacknowledged),
				}),
				to: to(q),
			});
		}
	}
	if (unread > alikeMax)
		out.push({
			level: 'amber',
			text: t('Nobody consumes from {n} more {n|queue|queues} either.', {
				n: `${unread - alikeMax}${queues.length < overview.object_totals?.queues ? '+' : ''}`,
			}),
			to: link(['queues'], { sort: 'messages', reverse: 1 }),
		});
	const stats = overview.message_stats ?? {};
	const dropped = (stats.drop_unroutable_details?.rate ?? 0) + (stats.return_unroutable_details?.rate ?? 0);
	if (dropped > 0)
		out.push({
			level: 'amber',
			text: t('{n} messages/s are published that no queue gets: no binding matches them.', { n: short(dropped) }),
			to: link(['exchanges']),
		});
	return out.slice(0, 8);
}
