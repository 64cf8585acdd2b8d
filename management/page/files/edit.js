// The form that edits one message and sends it again. It sends only the differences, so everything
// else keeps its AMQP type and exact value.

import { h } from './dom.js';
import { ask, at } from './api.js';
import { originOf } from './deaths.js';
import { parse, stringify } from './json.js';
import { textOf } from './message.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

/** The broker's headers are not offered for editing, and stay as they are. */
const ofBroker = /^x-(death$|first-death-|last-death-)/;

/** @param {Context} c @param {Obj} q @param {Obj} m @returns {import('./form.js').Form} */
export function editForm(c, q, m) {
	const { headers: all = {}, ...properties } = m.properties ?? {};
	const headers = Object.fromEntries(Object.entries(all).filter(([key]) => !ofBroker.test(key)));
	const origin = originOf(m, q.name);
	const body = textOf(m) ?? m.payload;
	const toQueue = (/** @type {Obj} */ v) => v.to === 'queue';
	const toExchange = (/** @type {Obj} */ v) => v.to === 'exchange';
	const foreign = properties.user_id !== undefined && properties.user_id !== c.user.name;
	return {
		key: `edit-${m.position}`,
		minor: true,
		silent: true,
		open: t('Edit and resend'),
		submit: t('Send and delete the original'),
		values: {
			payload: body,
			headers: stringify(headers, 2),
			properties: stringify(properties, 2),
			to: 'queue',
			queue: origin?.queue ?? q.name,
			exchange: String(origin?.exchange ?? m.exchange),
			key: String(origin?.['routing-keys']?.[0] ?? m.routing_key),
		},
		fields: [
			{ name: 'payload', label: textOf(m) === null ? t('Body (Base64)') : t('Body'), kind: 'long', when: () => !m.truncated },
			{ name: 'headers', label: t('Headers'), kind: 'long' },
			{
				name: 'properties',
				label: t('Properties'),
				kind: 'long',
				help: foreign ? t('user_id names another user. Remove it, unless you have the tag impersonator.') : undefined,
			},
			{
				name: 'to',
				label: t('To'),
				kind: 'choice',
				options: [
					['queue', t('a queue')],
					['exchange', t('an exchange')],
				],
			},
			{ name: 'queue', label: t('Queue'), needed: true, when: toQueue, help: t('The routing key becomes the name of the queue.') },
			{ name: 'exchange', label: t('Exchange'), when: toExchange, help: t('Every queue with a matching binding receives the message.') },
			{ name: 'key', label: t('Routing key'), when: toExchange },
		],
		beside: () =>
			h(
				'p.muted',
				null,
				t('The original is deleted after a queue confirms the edited message. If a node fails or a consumer takes the original in between, both messages exist.'),
			),
		run: async (v) => {
			const ofHeaders = differences(headers, v.headers, t('Headers'));
			const ofProperties = differences(properties, v.properties, t('Properties'));
			await resend(c, at`warren/queues/${q.vhost}/${q.name}/messages/${m.position}/resend`, m, {
				queue_id: m.queue_id,
				exchange: toQueue(v) ? '' : v.exchange,
				routing_key: toQueue(v) ? v.queue : v.key,
				...(v.payload === body ? {} : bodyFields(m, withLineEndsOf(body, v.payload))),
				headers: ofHeaders.set,
				remove_headers: ofHeaders.removed,
				properties: ofProperties.set,
				remove_properties: ofProperties.removed,
			});
		},
	};
}

/** The fields of the request that replace a message's body. @param {Obj} m @param {string} body */
const bodyFields = (m, body) => (m.payload_text === undefined ? { payload: body, payload_encoding: m.payload_encoding } : { payload_text: body });

/** Sends the request, and puts its outcome above the list. @param {Context} c @param {string} path @param {Obj} m @param {Obj} request */
async function resend(c, path, m, request) {
	const { removed, reason } = await ask('POST', path, request);
	const v = { n: m.position, reason };
	c.state.edited = {
		time: Date.now(),
		duplicate: !removed,
		text: removed ? t('Sent the edited message and deleted message {n}.', v) : t('Sent the edited message, but both may exist: {reason}.', v),
	};
	c.picked.delete(String(m.position));
	c.set({ at: null }, true);
}

/** A text area turns CRLF into LF. @param {string} original @param {string} edited */
const withLineEndsOf = (original, edited) =>
	original.includes('\r\n') && !/(?<!\r)\n/.test(original) ? edited.replace(/\r?\n/g, '\r\n') : edited;

/** @param {Obj} before @param {string} text a JSON object @param {string} name of its field */
function differences(before, text, name) {
	/** @type {any} */
	let after;
	try {
		after = parse(text.trim() || '{}');
	} catch {
		after = null;
	}
	if (!after || Object.getPrototypeOf(after) !== Object.prototype) throw new Error(t('{name} must be a JSON object.', { name }));
	const changed = Object.entries(after).filter(([key, v]) => !Object.hasOwn(before, key) || stringify(v) !== stringify(before[key]));
	return { set: Object.fromEntries(changed), removed: Object.keys(before).filter((key) => !Object.hasOwn(after, key)) };
}
