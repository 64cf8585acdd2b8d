// The nodes, and the groups that hold the cluster's queues.

import { h } from '../dom.js';
import { link } from '../address.js';
import { amount, exact } from '../format.js';
import { colour, diagnose, findingText } from '../health.js';
import { readOrRecall } from '../lastknown.js';
import { nodesSource } from '../sources.js';
import { small } from '../rows.js';
import { t } from '../texts.js';
import { advice, nodeRows } from './overview.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */
/** @typedef {import('../health.js').Diagnosis | null} Diagnosis */

export const title = () => t('Nodes');

/** @param {Context} c */
export async function load(c) {
	const [data, diagnosis] = await Promise.all([readOrRecall(c, nodesSource), diagnose(c.query.vhost)]);
	return { ...data, diagnosis };
}

/** Updates a node's last known state from a current diagnosis. @param {Obj} n @param {Diagnosis} diagnosis */
function withState(n, diagnosis) {
	const down = diagnosis?.findings.find((f) => f.kind === 'node_down' && f.object === n.name);
	return down ? { ...n, unreachable: true, silent_ms: down.values.silent_ms } : n;
}

/** @param {Context} c @param {{nodes: Obj[], groups: Obj[], diagnosis?: Diagnosis}} data the last known data has no diagnosis */
export function show(c, { nodes, groups, diagnosis = c.diagnosis }) {
	const replicas = nodes[0]?.cluster_replicas;
	return [
		h('h1', null, t('Nodes')),
		(replicas || diagnosis?.tolerance) &&
			h(
				'p.words.node-replicas',
				null,
				replicas && t('Each durable queue and stream has up to {n} replicas.', { n: replicas }),
				diagnosis?.tolerance && [' ', findingText(diagnosis.tolerance)],
				nodes[0]?.cluster_feature_level && [' ', clusterLevel(nodes[0])],
			),
		clusterFindings(diagnosis),
		nodeRows(diagnosis?.anonymous ? nodes.map((n) => withState(n, diagnosis)) : nodes, groups),
		h(
			'section',
			{ key: 'groups' },
			h('h2', null, t('Groups')),
			h(
				'p.words',
				null,
				t(
					'Each durable queue belongs to a Raft group, which is replicated as a whole. Group 0 holds the metadata.',
				),
			),
			groupRows(groups),
		),
	];
}

/** @param {Obj} node any member */
const clusterLevel = ({ cluster_feature_level: n, cluster_feature_level_held: held }) =>
	held ? t('The cluster is held at feature level {n}.', { n }) : t('The cluster uses feature level {n}.', { n });

/**
 * The findings about the cluster and its nodes, with their advice.
 * @param {Diagnosis} diagnosis
 * @param {string} [node] omits the findings about other nodes
 */
export function clusterFindings(diagnosis, node) {
	const all = (diagnosis?.findings ?? []).filter(
		(f) => !f.vhost && f.object_type !== 'user' && (!node || f.object_type !== 'node' || f.object === node),
	);
	return all.map((f) =>
		h(
			'p.node-finding',
			{ class: diagnosis?.anonymous ? 'current' : null },
			h('span', { class: `dot ${colour(f.level)}`, 'aria-hidden': 'true' }),
			h('span', null, findingText(f), ' ', h('span.muted', null, advice(f))),
		),
	);
}

/** @param {Obj[]} groups */
export function groupRows(groups) {
	return small(
		[t('Group'), t('Queues'), t('Leader'), t('Replicas'), t('Committed entries'), t('Term')],
		groups.map((g) => [
			String(g.id),
			g.id ? amount(g.queues) : t('metadata'),
			g.leader ? h('a', { href: link(['nodes', g.leader]) }, g.leader) : h('span.bad', null, t('none')),
			g.replicas.map((/** @type {Obj} */ r, /** @type {number} */ i) => [
				i > 0 && ', ',
				h(
					'span',
					{ class: r.damaged ? 'bad' : r.answers ? '' : 'warn' },
					r.node,
					!r.answers && ` (${t('not responding')})`,
					r.damaged && ` (${t('damaged')})`,
					r.rebuilding && ` (${t('rebuilding')})`,
					r.behind > 1000 && ` (${t('{n} behind', { n: exact(r.behind) })})`,
				),
			]),
			exact(g.commit_index),
			g.term,
		]),
	);
}
