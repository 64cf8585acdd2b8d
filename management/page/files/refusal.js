// Errors in words.

import { get, Refusal } from './api.js';
import { t } from './texts.js';

/** The reasons of RabbitMQ's API that do not name what is missing. */
const nameless = /^(Not Found|\w+_not_found|no_such_user)$/;

/** By the first part of a path or an address. @type {Record<string, (values: Record<string, string>) => string>} */
export const absent = {
	queues: (v) => t('Queue “{name}” does not exist in virtual host “{vhost}”.', v),
	exchanges: (v) => t('Exchange “{name}” does not exist in virtual host “{vhost}”.', v),
	connections: (v) => t('Connection “{name}” is closed or does not exist.', v),
	channels: (v) => t('Channel “{name}” is closed or does not exist.', v),
	nodes: (v) => t('Node “{name}” is not a member of the cluster.', v),
	users: (v) => t('User “{name}” does not exist.', v),
	vhosts: (v) => t('Virtual host “{name}” does not exist.', v),
};

/** Names the object of a request. @param {Refusal} e */
function missingObject({ path, message }) {
	const [kind, ...names] = path.replace(/^warren\/|\?.*/g, '').split('/').map(decodeURIComponent);
	const [first, second] = names;
	if (message === 'vhost_or_user_not_found') return t('User “{name}” or virtual host “{vhost}” does not exist.', { vhost: first, name: second });
	if (message === 'no_such_user') return absent.users({ name: first });
	if (message === 'vhost_not_found') return absent.vhosts({ name: kind === 'parameters' ? second : first });

	const isInVHost = kind === 'queues' || kind === 'exchanges';
	if (isInVHost && names.length <= 3) return absent[kind]({ vhost: first, name: second });
	if (!isInVHost && absent[kind]) return absent[kind]({ name: first });
	return t('“{name}” does not exist. It may have been deleted.', { name: [kind, ...names].join(' › ') });
}

/** What an error means. @param {unknown} e */
export function why(e) {
	if (!(e instanceof Refusal)) return e instanceof Error ? e.message : String(e);
	if (e.isUnsure && e.status === 0) return t('The node did not respond. The request may have been sent and carried out: check before you repeat it.');
	if (e.isUnsure && !e.message.startsWith('nothing was changed')) return t('{reason}. The request may have been carried out: check before you repeat it.', { reason: e.message });
	if (e.status === 401) return t('Access refused: {reason}', { reason: e.message });
	if (nameless.test(e.message)) return missingObject(e);
	return e.status === 409 || e.status === 412 ? `${e.message[0].toUpperCase()}${e.message.slice(1)}.` : e.message;
}

/** Whether the node has refused a request because it would do more than its preview has shown. @param {unknown} e */
export const isOutdated = (e) => e instanceof Refusal && e.status === 409;

/** Whether the object of a request is gone, or is not as the view shows it. @param {unknown} e */
export const isOvertaken = (e) => e instanceof Refusal && [404, 412].includes(e.status);

/** Reads one part of a view. A refusal replaces only that part, and never passes for an empty list. @type {typeof get} */
export const getOrRefusal = (path, query) =>
	get(path, query).catch((e) => (e instanceof Refusal && e.status >= 400 && e.status < 500 ? { refused: why(e) } : Promise.reject(e)));
