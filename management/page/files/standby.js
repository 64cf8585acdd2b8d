// The notice above every view of a cluster that is one of a pair.

import { h } from './dom.js';
import { bytes, duration } from './format.js';
import { t } from './texts.js';

/** @typedef {{id: string, urls?: string[], lag_seconds: number, problem?: string}} OtherCluster */
/** @typedef {{role: string, peer: string[], replication_point_ms: number, incomplete_since_ms?: number, lag_seconds: number, lag_bytes: number, test?: boolean, standbys?: OtherCluster[], other_primaries?: OtherCluster[]}} Standby */

/** @param {Standby | undefined} standby */
export function standbyNotice(standby) {
	if (!standby) return null;
	if (standby.role === 'primary') return primaryNotice(standby);
	const role = { standby: t('Standby'), superseded: t('Superseded') }[standby.role] ?? t('Changing roles');
	return h(
		'p.site-role',
		{ key: 'standby' },
		h('b', null, role),
		h('span', null, t('This cluster refuses clients and changes.')),
		standby.role === 'standby' && progress(standby),
	);
}

/** @param {Standby} standby */
function progress(standby) {
	const lag = { time: duration(Math.ceil(standby.lag_seconds) * 1000), size: bytes(standby.lag_bytes) };
	const copying = standby.incomplete_since_ms ? t('Incomplete after a full disk: {size} to go', lag) : t('First copy: {size} to go', lag);
	return [
		standby.peer.length > 0 && h('span', { title: standby.peer.join(' ') }, t('Primary: {url}', { url: standby.peer[0] })),
		h('span', null, standby.replication_point_ms ? t('Lag: {time}, {size}', lag) : copying),
	];
}

/** @param {Standby} standby */
function primaryNotice(standby) {
	const parts = standby.test ? [h('b', null, t('Failover test')), h('span', null, t('This cluster serves a copy, and runs no shovels or federation.'))] : [];
	for (const other of standby.other_primaries ?? []) parts.push(h('b', null, t('Two primaries')), clusterName(other));
	for (const other of standby.standbys ?? []) {
		const time = duration(Math.ceil(other.lag_seconds) * 1000);
		parts.push(h('b', null, t('Standby of this cluster')), clusterName(other), h('span', null, t('Lag: {time}', { time })));
		if (other.problem) parts.push(h('span', null, other.problem));
	}
	return parts.length > 0 ? h('p.site-role', { key: 'standby' }, parts) : null;
}

/** @param {OtherCluster} other */
function clusterName(other) {
	return h('span', { title: other.id }, other.urls?.[0] ?? other.id);
}
