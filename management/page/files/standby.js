// The notice above every view of a cluster that is not the primary.

import { h } from './dom.js';
import { bytes, duration } from './format.js';
import { t } from './texts.js';

/** @typedef {{role: string, peer: string[], replication_point_ms: number, lag_seconds: number, lag_bytes: number}} Standby */

/** @param {Standby | undefined} standby */
export function standbyNotice(standby) {
	if (!standby || standby.role === 'primary') return null;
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
	return [
		standby.peer.length > 0 && h('span', { title: standby.peer.join(' ') }, t('Primary: {url}', { url: standby.peer[0] })),
		h('span', null, standby.replication_point_ms ? t('Lag: {time}, {size}', lag) : t('First copy: {size} to go', lag)),
	];
}
