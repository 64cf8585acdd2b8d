// The page: finds the view of an address, reads what it shows every few seconds while
// somebody looks, and draws it.

import { draw } from './dom.js';
import { ask, get, maybe, Refusal } from './api.js';
import { go, here, link } from './address.js';
import { frame } from './frame.js';
import { login, outcome } from './login.js';
import { ofVHost } from './role.js';
import { speak, language } from './texts.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./api.js').Obj} Obj */

/**
 * What a view knows and may do.
 * @typedef {object} Context
 * @property {string[]} path the names in the address, after the view's own
 * @property {Record<string, string>} query what else is in the address
 * @property {{name: string, tags: string[]}} user
 * @property {Obj} cluster the overview, as it was last read
 * @property {Obj[]} vhosts those that the user sees
 * @property {string[]} administrators whom the user may not command, see role.js
 * @property {Record<string, any>} state what the view keeps while it is open
 * @property {Record<string, any>} acts what became of actions, see action.js
 * @property {Record<string, any>} forms what is in forms, see form.js
 * @property {Set<string>} picked rows that are selected
 * @property {() => void} redraw
 * @property {() => Promise<void>} reload
 * @property {(change: Record<string, string | null>, quiet?: boolean) => void} set changes the address
 * @property {(tag: string) => boolean} may
 */

/**
 * @typedef {object} View
 * @property {(c: Context) => string} title
 * @property {(c: Context) => Promise<any>} load
 * @property {(c: Context, data: any) => Child} show
 */

/** The views, by the beginning of their address and how many names follow. @type {Record<string, string>} */
const views = {
	'/0': 'overview',
	'queues/0': 'queues',
	'queues/2': 'queue',
	'exchanges/0': 'exchanges',
	'exchanges/2': 'exchange',
	'connections/0': 'connections',
	'connections/1': 'connection',
	'channels/0': 'channels',
	'channels/1': 'channel',
	'consumers/0': 'consumers',
	'nodes/0': 'nodes',
	'nodes/1': 'node',
	'policies/0': 'policies',
	'limits/0': 'limits',
	'users/0': 'users',
	'users/1': 'user',
	'vhosts/0': 'vhosts',
	'vhosts/1': 'vhost',
	'definitions/0': 'definitions',
	'changes/0': 'changes',
	'refusals/0': 'refusals',
};

const everyMs = 5000;

/** @type {{context: Context | null, view: View | null, data: any, error: unknown, silentSince: number, timer: number, turn: number}} */
const now = { context: null, view: null, data: null, error: null, silentSince: 0, timer: 0, turn: 0 };

/** @type {{user: Context['user'] | null, cluster: Obj, vhosts: Obj[], administrators: string[], nodes: Obj[] | null}} */
const known = { user: null, cluster: {}, vhosts: [], administrators: [], nodes: null };

/** @param {string} place @returns {Context} */
function context(place) {
	const { path, query } = here();
	/** @type {Context} */
	const c = {
		path: path.slice(1),
		query,
		user: known.user ?? { name: '', tags: [] },
		cluster: known.cluster,
		vhosts: known.vhosts,
		administrators: known.administrators,
		state: { place },
		acts: {},
		forms: {},
		picked: new Set(),
		redraw: show,
		reload: () => read(),
		set: (change, quiet) => go(link(here().path, { ...here().query, ...change }), quiet),
		may: (tag) => c.user.tags.includes(tag) || c.user.tags.includes('administrator'),
	};
	return c;
}

/** Opens the view of the address, or tells the open one that its address has changed. */
async function turnTo() {
	const { path, query } = here();
	const place = JSON.stringify(path);
	if (!known.user) return;
	const turn = ++now.turn;
	if (now.context?.state.place === place) {
		Object.assign(now.context, { query });
		show();
		await read();
		return;
	}
	const name = views[`${path[0] ?? '/'}/${Math.max(0, path.length - 1)}`] ?? 'overview';
	const view = /** @type {View} */ (await import(`./views/${name}.js`));
	if (turn !== now.turn) return; // somebody went on meanwhile
	show(); // the rail knows at once
	await read(context(place), view);
}

let reading = 0;

/**
 * Reads what a view shows, now and again later. What was there stays until a new one has
 * something to show.
 * @param {Context | null} [c]
 * @param {View | null} [view]
 */
async function read(c = now.context, view = now.view) {
	if (!c || !view) return;
	clearTimeout(now.timer);
	const mine = ++reading;
	/** @type {any} */
	let data = null;
	/** @type {unknown} */
	let error = null;
	try {
		[data] = await Promise.all([view.load(c), readFrame(c)]);
	} catch (e) {
		error = e;
	}
	if (mine !== reading) return; // a later one is on its way
	if (error instanceof Refusal && error.status === 401 && !(await maybe('whoami').catch(() => true))) {
		known.user = null;
		begin();
		return;
	}
	const before = now.context;
	if (c !== before) {
		Object.assign(now, { context: c, view, data: null });
		scrollTo(0, 0);
	}
	const silent = error instanceof Refusal && error.status === 0;
	now.silentSince = silent ? now.silentSince || Date.now() : 0;
	now.error = silent ? null : error;
	if (!error) now.data = data;
	show();
	// Who follows a link with the keyboard, or hears the page, goes on in the new view.
	if (before && c !== before) document.getElementById('main')?.focus({ preventScroll: true });
	if (!document.hidden) now.timer = setTimeout(read, everyMs);
}

/** Reads what is around the view: the cluster, its nodes and virtual hosts. @param {Context} c */
async function readFrame(c) {
	const ofSome = !c.may('administrator') && c.user.tags.some((tag) => tag.startsWith(ofVHost));
	const [cluster, vhosts, nodes, administrators] = await Promise.all([
		get('overview'),
		get('vhosts', { columns: 'name' }),
		c.may('monitoring') ? maybe('nodes') : null,
		ofSome ? maybe('warren/administrators') : null,
	]);
	const around = { cluster, vhosts, administrators: administrators ?? [] };
	Object.assign(known, around, { nodes });
	Object.assign(c, around);
}

function show() {
	const { context: c, view } = now;
	const page = /** @type {Element} */ (document.getElementById('page'));
	if (!c || !view || !known.user) return;
	document.title = [view.title(c), known.cluster.cluster_name, 'Warren'].filter(Boolean).join(' · ');
	draw(page, frame(c, { view, data: now.data, error: now.error, silentSince: now.silentSince, nodes: known.nodes, leave }));
}

async function leave() {
	await ask('DELETE', 'warren/session');
	known.user = null;
	begin();
}

/** Shows the page to whoever has a session, and the login form to others. */
async function begin() {
	clearTimeout(now.timer);
	Object.assign(now, { context: null, view: null });
	let unavailable = '';
	try {
		known.user = await maybe('whoami');
	} catch (error) {
		unavailable = error instanceof Refusal ? error.message : '';
		setTimeout(begin, everyMs); // the node is being started, or reaches no majority
	}
	if (known.user) {
		turnTo();
		return;
	}
	const ways = (await maybe('warren/session').catch(() => null)) ?? { password: true };
	const state = { ways, bad: unavailable || outcome() };
	const redraw = () => draw(/** @type {Element} */ (document.getElementById('page')), login(state, redraw, begin));
	redraw();
}

addEventListener('hashchange', turnTo);
addEventListener('popstate', turnTo);
document.addEventListener('visibilitychange', () => {
	clearTimeout(now.timer);
	if (!document.hidden) read();
});
document.documentElement.dataset.theme = localStorage.getItem('theme') ?? 'auto';
speak(language());
begin();
