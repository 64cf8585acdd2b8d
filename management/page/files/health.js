// Reads the server's diagnosis, and shows its texts in the user's language. The rules are in management/diagnosis.

import { h } from './dom.js';
import { get } from './api.js';
import { link } from './address.js';
import { bytes, duration, exact } from './format.js';
import { facts } from './lastknown.js';
import { t } from './texts.js';

/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {{template: string, values: Obj}} Phrase */
/** @typedef {Phrase & {kind: string, level: string, vhost?: string, object_type: string, object: string, advice_template: string, command?: string, accept_command?: string, error_id?: string, acceptance?: Obj}} Finding */
/** @typedef {{level: string, headline: Phrase, tolerance?: Phrase, findings: Finding[], accepted?: Finding[], omitted?: Record<string, number>, queues: Obj[], anonymous?: boolean, standby?: import('./standby.js').Standby}} Diagnosis */

/**
 * Reads the diagnosis. Without a majority the node refuses the request, and the refusal has an anonymous one.
 * @param {string} [vhost]
 * @returns {Promise<Diagnosis | null>} null if it is unknown
 */
export async function diagnose(vhost) {
	const kept = facts();
	try {
		const diagnosis = await get('warren/findings', { vhost });
		kept.nodeNames = diagnosis.node_aliases; // by their aliases in an anonymous diagnosis
		return diagnosis;
	} catch (/** @type {any} */ e) {
		if (!e.body?.anonymous) return null;
		for (const f of e.body.findings) if (f.object_type === 'node') f.object = f.values.node = kept.nodeNames?.[f.object] ?? f.object;
		return e.body;
	}
}

/** The class of a level's sign. @param {string | undefined} level */
export const colour = (level) => ({ ok: 'green', warning: 'amber', critical: 'red' })[level ?? ''] ?? '';

/** @param {string} template @param {Obj} values */
function fill(template, values) {
	const formatted = Object.entries(values).map(([name, v]) => [
		name,
		typeof v !== 'number' ? v : name.endsWith('_ms') ? duration(v) : name.endsWith('_bytes') ? bytes(v) : exact(v),
	]);
	return t(template, Object.fromEntries(formatted));
}

/** @param {Phrase} f */
export function findingText(f) {
	const text = fill(f.template, f.values);
	return f.values.affected ? `${text} ${fill('This concerns {affected} {affected|queue|queues}: {affected_queues}', f.values)}` : text;
}

/** @param {Finding} f */
export function adviceText(f) {
	const { largest_queues: queues, largest_vhosts: vhosts } = f.values;
	const templates = [queues && 'Largest queues: {largest_queues}.', vhosts && 'Largest vhosts: {largest_vhosts}.', f.advice_template];
	return templates.flatMap((template) => (template ? [fill(template, f.values)] : [])).join(' ');
}

/** @param {Diagnosis | null | undefined} diagnosis */
export const headline = (diagnosis) => (diagnosis ? findingText(diagnosis.headline) : t('The state of the cluster is unknown.'));

/**
 * The worst finding about a queue.
 * @param {Diagnosis | null | undefined} diagnosis
 * @param {string} vhost
 * @param {string} queue
 */
export function findingOf(diagnosis, vhost, queue) {
	return diagnosis?.findings.find((f) => f.object_type === 'queue' && f.vhost === vhost && f.object === queue);
}

/** A word for a finding about a queue or an exchange. @param {Finding} f @returns {string} */
export const labelOf = (f) =>
	({
		queue_unavailable: t('unavailable'),
		stuck_consumers: t('stuck'),
		falling_behind: t('falling behind'),
		queue_paused: t('paused'),
		handover_stalled: t('waiting'),
		relocation_stalled: t('waiting'),
		queue_blocked: t('publishers wait'),
		queue_full: t('full'),
		messages_lost: t('drops messages'),
		old_messages: t('old messages'),
		uneven_consumers: t('uneven load'),
		missing_destination: t('missing destination'),
		unknown_argument: t('unknown argument'),
		key_blocked: t('key blocked'),
		no_consumer: f.values.client ? t('offline') : t('no consumer'), // only the queue of an MQTT session has a client
		dead_letters: t('dead letters'),
		unroutable: t('unroutable'),
		client_errors: t('client errors'),
	})[f.kind] ?? t('needs attention');

/** A short mark for a finding. @param {Finding | undefined} f */
export const badge = (f) => f && h('span.state', { title: findingText(f) }, h('span', { class: `dot ${colour(f.level)}`, 'aria-hidden': 'true' }), labelOf(f));

/** The address of the view that shows a finding's cause. @param {Finding} f */
export function addressOf(f) {
	const vhost = f.vhost ?? '';
	if (f.kind === 'dead_letters') return link(['dead-letters'], { vhost, queue: f.object });
	if (['stuck_consumers', 'uneven_consumers', 'falling_behind'].includes(f.kind)) return link(['queues', vhost, f.object], { tab: 'consumers' });
	if (f.kind === 'quota_near' || f.kind === 'quota_reached') return link(['limits']);
	if (f.kind === 'incomplete') return link(['queues']);
	if (f.kind === 'client_errors') return link(['timeline'], { show: 'client_error' }); // its object need not exist
	if (f.object_type === 'link') return link(['links'], { vhost });
	if (f.object_type === 'queue') return link(['queues', vhost, f.object]);
	if (f.object_type === 'exchange') return link(['exchanges', vhost, f.object]);
	if (f.object_type === 'vhost') return link(['exchanges'], { vhost });
	return link(f.object_type === 'node' ? ['nodes', f.object] : ['nodes']);
}
