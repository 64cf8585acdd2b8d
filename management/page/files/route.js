// The route test of an exchange: the path that a message would take. Nothing is published.

import { h } from './dom.js';
import { get } from './api.js';
import { link } from './address.js';
import { named } from './bindings.js';
import { argumentsOf } from './fields.js';
import { form } from './form.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./dom.js').Child} Child */

/** @typedef {{key: string, headers: string, answer: Obj}} Tested */

/** @param {Context} c @param {string} vhost @param {string} exchange */
export function whereTo(c, vhost, exchange) {
	/** @type {Tested | undefined} */
	const found = c.state.route;
	return [
		form(c, {
			key: 'route',
			open: t('Test routing'),
			always: true,
			silent: true,
			fields: [
				{ name: 'key', label: t('Routing key') },
				{ name: 'headers', label: t('Headers'), kind: 'arguments' },
			],
			run: async (v) => {
				c.state.route = null; // an error must not appear beside an old result
				const key = v.key ?? '';
				const headers = JSON.stringify(argumentsOf(v.headers));
				c.state.route = { key, headers, answer: await get('warren/route', { vhost, exchange, routing_key: key, headers }) };
			},
		}),
		found && way(vhost, exchange, found),
	];
}

/** The result of a test in one sentence. @param {string} key @param {Obj} answer */
export function outcome(key, answer) {
	const n = answer.queues.length;
	if (answer.steps.some((/** @type {Obj} */ s) => s.why === 'delayed') && !n) return ending('delayed');
	return n ? t('The key “{key}” reaches {n} {n|queue|queues}.', { key, n }) : t('The key “{key}” reaches no queue.', { key });
}

/** @param {string} vhost @param {string} exchange @param {Tested} found */
function way(vhost, exchange, { key, headers, answer }) {
	const query = { exchange: named(exchange), from: named(exchange), key, headers: headers === '{}' ? '' : headers };
	return h(
		'div.card.answer',
		{ key: 'way', role: 'status' },
		h('div.heads', null, h('b', null, outcome(key, answer)), h('a', { href: link(['map', vhost], query) }, t('Show route on map'))),
		h('div.way', null, place(vhost, exchange, 'exchange'), onward(vhost, answer.steps, exchange, new Set())),
		answer.more && h('p.muted', null, t('Further steps are omitted.')),
	);
}

/**
 * The steps from an exchange onwards.
 * @param {string} vhost
 * @param {Obj[]} steps
 * @param {string} exchange
 * @param {Set<string>} been exchanges that are shown already
 * @returns {Child}
 */
function onward(vhost, steps, exchange, been) {
	been.add(exchange);
	return h(
		'ul',
		null,
		steps
			.filter((s) => s.exchange === exchange && s.why !== 'been-there') // the step that returns shows it
			.map((s) => {
				if (!s.destination) return h('li.muted', null, ending(s.why));
				const on = s.destination_type === 'exchange';
				const again = on && been.has(s.destination);
				return h(
					'li',
					null,
					h('span.muted', null, by(s), ' → '),
					place(vhost, s.destination, s.destination_type),
					again && h('span.muted', null, t(' (already visited)')),
					s.why === 'destination-is-not-there' && h('span.muted', null, t(' (does not exist)')),
					on && !again && onward(vhost, steps, s.destination, been),
				);
			}),
	);
}

/** @param {string} vhost @param {string} name @param {string} kind @returns {Child} */
const place = (vhost, name, kind) =>
	kind === 'queue'
		? [h('a', { href: link(['queues', vhost, name]) }, name), ' ', h('small', null, t('queue'))]
		: [
				h('a', { href: link(['exchanges', vhost, named(name)]) }, name || t('(default exchange)')),
				' ',
				h('small', null, t('exchange')),
			];

/** The reason for a step. @param {Obj} s @returns {Child} */
function by(s) {
	if (s.why === 'name') return t('by the queue’s name');
	if (s.why === 'alternate-exchange') return t('no binding matches; by the alternate exchange');
	const says = [s.routing_key, ...Object.entries(s.arguments ?? {}).map(([k, v]) => `${k}: ${JSON.stringify(v)}`)];
	const code = says.filter(Boolean).join(', ');
	return code ? [t('by the binding'), ' ', h('code', null, code)] : t('by a binding without a key');
}

/** The reason why routing stops. @param {string} why */
function ending(why) {
	/** @type {Record<string, string>} */
	const all = {
		'no-match': t('No binding matches, and the exchange has no alternate exchange.'),
		'no-such-alternate': t('No binding matches, and the alternate exchange does not exist.'),
		'destination-is-not-there': t('No queue has that name.'),
		'mqtt-clients': t('MQTT clients with transient sessions subscribe to this topic.'),
		delayed: t('The exchange holds the message until its delay ends.'),
	};
	return all[why] ?? why;
}
