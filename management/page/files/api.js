// Requests to the node that served the page.

import { parse, stringify } from './json.js';
import { t } from './texts.js';

/** @typedef {Record<string, any>} Obj an object as the API has it */

/** A request that the node refused or did not respond to. */
export class Refusal extends Error {
	/** @param {number} status 0 if there was no response @param {string} reason @param {any} [body] the parsed response */
	constructor(status, reason, body) {
		super(reason);
		this.status = status;
		this.body = body;
		/** Of the request, below /api/. */
		this.path = '';
		/** Whether the request was a change that may have been made all the same. */
		this.isUnsure = false;
	}
}

/** How long an answer may take. The node gives up before. */
const patienceMs = 30_000;

/** A queue that becomes durable moves its messages, and a request that ends would stop that. */
const movePatienceMs = 3600_000;

/** @param {string} path @param {any} body */
function patienceFor(path, body) {
	const movesQueue = /^warren\/queues\/.*\/change(\?|$)/.test(path) && body?.durable && !body.dry_run;
	return movesQueue || /^definitions.*update=true/.test(path) ? movePatienceMs : patienceMs;
}

/**
 * Makes a path of the API: what is put in is escaped, also the slash of vhost "/".
 * @param {TemplateStringsArray} parts
 * @param {...(string | number)} names
 */
export function at(parts, ...names) {
	return parts.reduce((path, part, i) => path + encodeURIComponent(String(names[i - 1])) + part);
}

/**
 * Tells the node where the browser has the page, and the exact path of a request: a proxy may strip
 * the one and decode the slashes in the other.
 * @param {string} path below /api/
 */
const browsersPath = (path) => `${location.pathname} api/${path.split('?')[0]}`;

/**
 * The address of a link that downloads something.
 * @param {string} path below /api/
 * @param {string} download the value of that parameter
 */
export const downloadLink = (path, download) => `api/${path}?${new URLSearchParams({ download, 'warren-path': browsersPath(path) })}`;

let respondedAt = 0;

/** The time of the node's last response. */
export const lastResponse = () => respondedAt;

/** The GET requests in progress, by path. Callers share them. @type {Map<string, ReturnType<typeof send>>} */
const pending = new Map();

/**
 * @param {string} method
 * @param {string} path below /api/
 * @param {any} [body] an object for JSON, or a file
 * @param {Record<string, string>} [headers]
 * @returns {Promise<any>}
 */
export const ask = async (method, path, body, headers) => (await askWithHeaders(method, path, body, headers)).value;

/** The paths of the definitions whose deletion can name a version. */
const versioned = /^((users|vhosts)\/[^/]*$|((topic-)?permissions|(operator-)?policies|(global-)?parameters|(user|vhost)-limits|shovels)\/)/;

/** A request that names no version can neither replace a definition nor delete one; see unchanged.js. @param {string} method @param {string} path */
function defaultCondition(method, path) {
	if (method === 'PUT' && !path.startsWith('warren/')) return { 'If-None-Match': '*' };
	if (method === 'DELETE' && versioned.test(path)) return ifMatch(null);
	return null;
}

/** Like ask, with the headers of the response. @param {string} method @param {string} path @param {any} [body] @param {Record<string, string>} [headers] */
export async function askWithHeaders(method, path, body, headers) {
	const condition = !headers?.['If-Match'] && defaultCondition(method, path);
	try {
		return await exchange(method, path, body, condition ? { ...headers, ...condition } : headers);
	} catch (e) {
		if (e instanceof Refusal) Object.assign(e, { path, isUnsure: method !== 'GET' && [0, 503].includes(e.status) });
		throw e;
	}
}

/** A request with a body that changes nothing, such as a preview. @param {string} path @param {any} body */
export const consult = (path, body, method = 'POST') => ask(method, path, body).catch((e) => Promise.reject(Object.assign(e, { isUnsure: false })));

/** The header with which a change is made only while an object has a version. @param {string | null} tag its ETag */
export const ifMatch = (tag) => ({ 'If-Match': tag ?? '""' });

/** Reads an object, and the condition under which a change of it overwrites nothing. @param {string} path */
export async function readForChange(path) {
	const { value, headers } = await askWithHeaders('GET', path, undefined, {});
	return { value, condition: ifMatch(headers.get('ETag')) };
}

/** Like readForChange, for an object that the change may also create. @param {string} path */
export const readIfPresent = (path) =>
	readForChange(path).catch((e) => (e instanceof Refusal && e.status === 404 ? { value: null, condition: {} } : Promise.reject(e)));

/** @param {string} method @param {string} path @param {any} [body] @param {Record<string, string>} [headers] */
async function exchange(method, path, body, headers) {
	const shared = method === 'GET' && !headers;
	const request = (shared && pending.get(path)) || send(method, path, body, headers);
	if (shared) pending.set(path, request);
	const { status, text, received } = await request.finally(() => {
		if (method !== 'GET') pending.clear(); // a read that began before a change may miss it
		else if (pending.get(path) === request) pending.delete(path);
	});
	const value = parsed(text);
	// The node's own errors are JSON. These come from a proxy that cannot reach it.
	if ([502, 503, 504].includes(status) && value === null) throw unreachable();
	respondedAt = Date.now();
	if (status < 300) return { value, headers: received };
	const reason = typeof value?.reason === 'string' ? value.reason : JSON.stringify(value?.reason ?? value?.error ?? text);
	throw new Refusal(status, reason.trim() || String(status), value);
}

const unreachable = () => new Refusal(0, t('This node is not responding.'));

/** @param {string} method @param {string} path @param {any} body @param {Record<string, string>} [headers] */
async function send(method, path, body, headers) {
	const raw = body instanceof Blob;
	try {
		const response = await fetch(`api/${path}`, {
			method,
			cache: 'no-store', // an ETag does not cover the statistics of its object
			headers: {
				'Warren-Page': location.protocol,
				'Warren-Path': browsersPath(path),
				...(body === undefined || raw ? {} : { 'Content-Type': 'application/json' }),
				...headers,
			},
			body: body === undefined || raw ? body : stringify(body),
			signal: AbortSignal.timeout(patienceFor(path, body)),
		});
		return { status: response.status, text: await response.text(), received: response.headers };
	} catch {
		throw unreachable();
	}
}

/** @param {string} text @returns {any} null if it is no JSON */
function parsed(text) {
	try {
		return parse(text);
	} catch {
		return null;
	}
}

/**
 * @param {string} path
 * @param {Record<string, string | number | boolean | null | undefined>} query what is empty is left out
 */
export function withQuery(path, query) {
	const q = new URLSearchParams();
	for (const [name, value] of Object.entries(query)) if (value || value === 0) q.set(name, String(value));
	const text = q.toString();
	return text ? `${path}${path.includes('?') ? '&' : '?'}${text}` : path;
}

/** Reads something. @param {string} path @param {Parameters<typeof withQuery>[1]} [query] */
export const get = (path, query = {}) => ask('GET', withQuery(path, query));

/**
 * Reads something that not every user may see, or not every build has: null then.
 * @param {string} path
 * @param {Record<string, string | number | boolean | null | undefined>} [query]
 */
export async function maybe(path, query) {
	try {
		return await get(path, query);
	} catch (e) {
		if (e instanceof Refusal && e.status >= 400 && e.status < 500) return null;
		throw e;
	}
}
