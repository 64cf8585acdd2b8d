// One node: its resources, listeners and groups, and its maintenance mode.

import { h } from '../dom.js';
import { ask, at, get, maybe } from '../api.js';
import { action } from '../action.js';
import { chart, depths, range, rangePicker, samples } from '../chart.js';
import { amount, bytes, duration, exact, size } from '../format.js';
import { heading } from '../heading.js';
import { diagnose } from '../health.js';
import { small } from '../rows.js';
import { t } from '../texts.js';
import { clusterFindings, groupRows } from './nodes.js';
import { gauge, stateOf } from './overview.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */
/** @typedef {import('../health.js').Diagnosis | null} Diagnosis */

/** @param {Context} c */
export const title = (c) => c.path[0];

/** @param {Context} c */
export async function load(c) {
	const [node, groups, diagnosis] = await Promise.all([
		get(at`nodes/${c.path[0]}`, { ...samples(c.query, 'node_stats'), memory: true }),
		maybe('warren/groups', { count_queues: true }),
		diagnose(c.query.vhost),
	]);
	return { node, groups: groups ?? [], diagnosis };
}

/** @param {Context} c @param {{node: Obj, groups: Obj[], diagnosis: Diagnosis}} data */
export function show(c, { node: n, groups, diagnosis }) {
	const own = groups.filter((g) => g.replicas.some((/** @type {Obj} */ r) => r.node === n.name));
	return [
		h(
			'div.heads',
			null,
			heading('nodes', t('Nodes'), n.name),
			h('div.buttons', null, stateOf(n), c.may('administrator') && maintenance(c, n)),
		),
		clusterFindings(diagnosis, n.name),
		n.running
			? [
					charts(c, n),
					h(
						'div.node-columns',
						null,
						h('section', null, h('h2', null, t('Details')), facts(n)),
						h('section', null, h('h2', null, t('Memory use')), memory(n.memory)),
					),
					n.memory_budget && h('section', { key: 'budget' }, h('h2', null, t('Memory budget')), budget(n.memory_budget)),
					h('section', { key: 'listeners' }, h('h2', null, t('Listeners')), listeners(c, n)),
				]
			: [h('p.words', null, t('The node does not respond. Its cluster address is {address}.', { address: n.cluster_address || '–' })), charts(c, n)],
		h('section', { key: 'groups' }, h('h2', null, t('Groups with a replica here')), groupRows(own)),
	];
}

/** @param {Context} c @param {Obj} n */
function maintenance(c, n) {
	const path = at`warren/nodes/${n.name}/maintenance`;
	if (n.being_drained) return action(c, { key: 'revive', label: t('End maintenance'), run: () => ask('DELETE', path) });
	return (
		n.running &&
		action(c, {
			key: 'drain',
			label: t('Start maintenance'),
			loses: t('{name} will transfer its leaderships, close its client connections and refuse new ones until maintenance ends.', n),
			run: () => ask('PUT', path),
		})
	);
}

/** @param {Context} c @param {Obj} n */
function charts(c, n) {
	if (!n.mem_used_details?.samples) return null;
	const [, age, step] = range(c.query);
	return [
		h('div.heads', null, h('span'), rangePicker(c)),
		h(
			'div.charts',
			null,
			chart({ title: t('Memory'), age, step, unit: bytes, lines: [{ name: t('used'), points: depths(n.mem_used_details) }] }),
			chart({ title: t('Free disk'), age, step, unit: bytes, lines: [{ name: t('free'), points: depths(n.disk_free_details) }] }),
		),
	];
}

/** @param {Obj} n */
function facts(n) {
	const used = t('{used}; alarm above {limit}', { used: bytes(n.mem_used), limit: bytes(n.mem_limit) });
	const free = t('{free} free; alarm below {limit}', { free: bytes(n.disk_free), limit: bytes(n.disk_free_limit) });
	const files = t('{used} of {limit}', { used: exact(n.fd_used), limit: exact(n.fd_total) });
	/** @type {[string, import('../dom.js').Child][]} */
	const all = [
		...(n.zone ? [/** @type {[string, string]} */ ([t('Zone'), n.zone])] : []),
		[t('Memory'), gauge(n.mem_used, n.mem_limit, n.mem_alarm, used)],
		[t('Disk'), h('span', { class: n.disk_free_alarm ? 'bad' : '' }, free)],
		[t('Open files'), n.fd_total ? gauge(n.fd_used, n.fd_total, false, files) : amount(n.fd_used)],
		[t('Connections'), amount(n.connections ?? n.sockets_used)],
		[t('Uptime'), duration(n.uptime)],
		[t('Version'), n.warren_version],
		[t('Supported feature level'), n.supported_feature_level ?? '–'],
		[t('CPUs'), n.processors],
		[t('Process ID'), n.os_pid],
		[t('Data directory'), h('code', null, n.db_dir)],
		[
			t('Since startup'),
			t('{connections} connections, {channels} channels, {queues} queues declared', {
				connections: exact(n.connection_created),
				channels: exact(n.channel_created),
				queues: exact(n.queue_declared),
			}),
		],
	];
	return h(
		'dl.card.facts',
		null,
		all.map(([name, value]) => [h('dt', null, name), h('dd', null, value)]),
	);
}

/** @param {Obj} m the breakdown, under RabbitMQ's names */
function memory(m) {
	/** @type {[string, number][]} */
	const parts = [
		[t('Message bodies'), m.binary],
		[t('Indexes, metadata and buffers'), m.other_ets],
		[t('Goroutine stacks'), m.other_proc],
		[t('Unused heap'), m.allocated_unused],
		[t('Go runtime'), m.other_system],
	];
	const max = m.total?.allocated || 1;
	return h(
		'dl.card.facts.node-memory',
		null,
		parts.map(([name, value]) => [
			h('dt', null, name),
			h('dd', null, h('meter', { min: 0, max, value, 'aria-label': name }), size(value)),
		]),
		h('dt', null, t('Allocated in total')),
		h('dd', null, size(m.total?.allocated)),
	);
}

/** @param {Obj[]} accounts */
function budget(accounts) {
	/** @param {Obj} a */
	const use = (a) =>
		a.limit ? gauge(a.used, a.limit, false, t('{used} of {limit}', { used: bytes(a.used), limit: bytes(a.limit) })) : bytes(a.used);
	return small(
		[t('Holder'), t('Memory use'), t('Waiting operations')],
		accounts.map((a) => [h('code', null, a.holder), use(a), amount(a.waiting)]),
	);
}

/** @param {Context} c @param {Obj} n */
function listeners(c, n) {
	/** @type {Obj[]} */
	const all = c.cluster.listeners ?? [];
	return small(
		[t('Protocol'), t('Address'), t('Port'), 'TLS'],
		all.filter((x) => x.node === n.name).map((x) => [x.protocol, x.ip_address, String(x.port), x.tls ? t('yes') : t('no')]),
		t('The listeners are unknown.'),
	);
}
