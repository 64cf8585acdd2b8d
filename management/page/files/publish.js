// A form that publishes a message.

import { ask, at } from './api.js';
import { named } from './bindings.js';
import { argumentsOf } from './fields.js';
import { t } from './texts.js';

/** @typedef {import('./api.js').Obj} Obj */

/** What a message may say about itself, besides headers. @returns {[string, string, string][]} */
const properties = () => [
	['content_type', 'string', t('For example application/json')],
	['message_id', 'string', ''],
	['correlation_id', 'string', ''],
	['reply_to', 'string', ''],
	['expiration', 'string', t('Milliseconds, or a duration such as 90min')],
	['priority', 'number', ''],
	['type', 'string', ''],
	['app_id', 'string', ''],
	['user_id', 'string', t('Must be your user name')],
	['timestamp', 'number', t('Seconds since 1970, or a time such as 2027-01-08 09:00 +0100')],
	['content_encoding', 'string', ''],
];

/**
 * @param {string} vhost
 * @param {string} exchange
 * @param {string} [key] the routing key, if it is given
 * @returns {import('./form.js').Form}
 */
export function publishForm(vhost, exchange, key) {
	return {
		key: 'publish',
		open: t('Publish message'),
		always: key === undefined,
		values: { persistent: true },
		fields: [
			...(key === undefined ? [/** @type {import('./fields.js').Field} */ ({ name: 'key', label: t('Routing key') })] : []),
			{ name: 'payload', label: t('Body'), kind: 'long' },
			{ name: 'persistent', label: t('Persistent'), kind: 'check', help: t('Delivery mode 2: the message survives a restart of all nodes') },
			{ name: 'headers', label: t('Headers'), kind: 'arguments' },
			{ name: 'properties', label: t('Properties'), kind: 'arguments', known: properties() },
		],
		run: async (v) => {
			const headers = argumentsOf(v.headers);
			/** @type {Obj} */
			const about = { ...argumentsOf(v.properties, properties()), delivery_mode: v.persistent ? 2 : 1 };
			if (Object.keys(headers).length) about.headers = headers;
			const { routed } = await ask('POST', at`exchanges/${vhost}/${named(exchange)}/publish`, {
				properties: about,
				routing_key: key ?? v.key ?? '',
				payload: v.payload ?? '',
				payload_encoding: 'string',
			});
			if (!routed) throw new Error(t('Message published, but not routed: no binding matches it.'));
			return t('Message published.');
		},
	};
}
