// The last data that a session has read. Without a majority a node cannot verify a session and
// sends no data, so the page shows this instead. It stays in the session's tabs: a tab keeps it
// across a reload, and passes it to a new tab. A logout discards it.

import { Refusal } from './api.js';
import { parse, stringify } from './json.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {{data: any, at: number}} Kept */

/**
 * Data that a view can show later.
 * @typedef {object} Source
 * @property {(c: Context) => any[]} subject what distinguishes its versions, such as a filter
 * @property {(c: Context) => Promise<any>} read
 * @property {(data: any) => number} [unknowns] the number of objects whose figures are missing
 */

/** How often sources.js reads the data of views that are not open. */
export const refreshMs = 60_000;
/** The idle timeout of a session. */
const ageMaxMs = 8 * 3600_000;
const subjectsMax = 12;
/** How long a new tab waits for the others. */
const patienceMs = 500;

/** Several clusters may share an origin. */
const place = `last known ${location.pathname}`;
const tabs = new BroadcastChannel(place);

/** @type {{user: Context['user'] | null, facts: Record<string, any>, views: Record<string, Kept>}} */
let session = { user: null, facts: {}, views: {} };

/** Notes whom the node has verified, or null. It discards the data of any other user. @param {Context['user'] | null} user */
export function belongTo(user) {
	const saved = parse(sessionStorage.getItem(place) ?? 'null');
	const same = [session, saved].find((x) => user && x?.user?.name === user.name);
	session = { facts: {}, views: {}, ...same, user };
	sessionStorage.removeItem(place);
	if (user) localStorage.setItem(place, user.name);
	else localStorage.removeItem(place);
}

/** Takes over the data of the browser's latest login from this tab or another one, and returns its user or null. */
export async function restore() {
	const offers = [session, parse(sessionStorage.getItem(place) ?? 'null')];
	const collect = (/** @type {MessageEvent} */ e) => e.data && offers.push(parse(e.data));
	tabs.addEventListener('message', collect);
	tabs.postMessage('');
	await new Promise((done) => setTimeout(done, patienceMs));
	tabs.removeEventListener('message', collect);
	const latest = (/** @type {typeof session} */ x) => Math.max(0, ...Object.values(x.views).map((kept) => kept.at));
	const valid = offers.filter((x) => x?.user && x.user.name === localStorage.getItem(place) && Date.now() - latest(x) < ageMaxMs);
	if (!valid.length) return null;
	[session] = valid.sort((a, b) => latest(b) - latest(a));
	return session.user;
}

/** The small data that all views share. Callers change it in place. */
export const facts = () => session.facts;

/** Reads a source, and keeps its data. @param {Context} c @param {Source} source */
export async function readAndKeep(c, source) {
	const [{ views }, key] = [session, JSON.stringify(source.subject(c))];
	const data = await source.read(c);
	const { unknowns = () => 0 } = source;
	// Figures go missing seconds before the majority does, and must not replace the last complete ones.
	if (views[key] && Date.now() - views[key].at < 2 * refreshMs && unknowns(data) > unknowns(views[key].data)) return data;
	delete views[key];
	views[key] = { data, at: Date.now() };
	for (const oldest of Object.keys(views).slice(0, -subjectsMax)) delete views[oldest];
	return data;
}

/** @param {Context} c @param {Source} source @returns {Kept | undefined} */
export const recall = (c, source) => session.views[JSON.stringify(source.subject(c))];

/** Like readAndKeep. During an outage its error has the property kept, which app.js shows. @param {Context} c @param {Source} source */
export async function readOrRecall(c, source) {
	try {
		if (c.diagnosis?.anonymous && recall(c, source)) throw new Refusal(503, t('The cluster has no majority.')); // the node would take seconds to refuse
		return await readAndKeep(c, source);
	} catch (e) {
		throw e instanceof Refusal && [0, 503].includes(e.status) ? Object.assign(e, { kept: recall(c, source) }) : e;
	}
}

tabs.addEventListener('message', (e) => !e.data && session.user && tabs.postMessage(stringify(session)));

addEventListener('pagehide', () => {
	if (!session.user || session.user.name !== localStorage.getItem(place)) return;
	for (const keys = Object.keys(session.views); keys.length; delete session.views[keys.shift() ?? '']) {
		try {
			return sessionStorage.setItem(place, stringify(session));
		} catch {
			// The storage is full, so the oldest view is left out.
		}
	}
});
