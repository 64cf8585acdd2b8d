// The page: opens the view of the address, loads its data every few seconds while the tab is
// visible, and draws it.

import { draw, h, visible } from './dom.js';
import { ask, lastResponse, maybe, Refusal } from './api.js';
import { go, here, link } from './address.js';
import { announce } from './announcement.js';
import { forget, known, recover, refresh, watch } from './cluster.js';
import { withdrawQuestions } from './consent.js';
import { switchForm } from './form.js';
import { frame, tick } from './frame.js';
import { diagnose } from './health.js';
import { belongTo, restore } from './lastknown.js';
import { farewell, login, outcome, sayFarewell, unavailable } from './login.js';
import { notFound, unloaded } from './missing.js';
import { refreshSources } from './sources.js';
import { language, speak, t } from './texts.js';
import { fileOf, redirect } from './views.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./api.js').Obj} Obj */

/**
 * The state and the functions that a view gets.
 * @typedef {object} Context
 * @property {string[]} path the names in the address, after the view's own
 * @property {Record<string, string>} query the parameters in the address
 * @property {{name: string, tags: string[]}} user
 * @property {Obj} cluster the overview without its figures, see cluster.js; empty until it has loaded
 * @property {Obj[]} vhosts those that the user sees
 * @property {string[]} administrators the users that this user may not manage, see role.js
 * @property {import('./health.js').Diagnosis | null} diagnosis the latest one
 * @property {boolean} silent whether the page's own node has stopped responding
 * @property {boolean} paused whether the user has paused updates
 * @property {boolean} loading whether the data on the screen is for other parameters than those in the address
 * @property {Record<string, any>} state the view's own, kept while it is open
 * @property {Record<string, any>} acts the outcomes of actions, see action.js
 * @property {Record<string, any>} forms the contents of forms, see form.js
 * @property {Set<string>} picked the selected rows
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
 * @property {(c: Context) => void} [leave] called when the view closes
 */

/**
 * An open view.
 * @typedef {object} Open
 * @property {Context} c
 * @property {View} view
 * @property {any} data from the last load that succeeded, or null
 * @property {number} loadedAt the time of that load, or 0
 * @property {string} [loadedFor] the parameters of that load
 * @property {unknown} error of the last load
 */

const everyMs = 5000;

/** A node that responds to no request for this long is reported as silent, as if it had refused the connection. */
const silentAfterMs = 8000;

/** @type {Context['user'] | null} */
let user = null;

/** The view on the screen. It stays until the wanted one has loaded. @type {Open | null} */
let shown = null;

/** The view of the address. @type {Open | null} */
let wanted = null;

/** Only the latest navigation and the latest load count. */
const latest = { navigation: 0, load: 0 };

const updates = { paused: false, timer: 0, startedAt: 0, silentSince: 0 };

const page = /** @type {HTMLElement} */ (document.getElementById('page'));

/** The parameters that select data. Opening a form selects none. @param {Record<string, string>} query */
const selectionOf = (query) => JSON.stringify(Object.entries(query).filter(([name]) => name !== 'open').sort());

/** @param {Context['user']} whose @param {import('./address.js').Place} place @returns {Context} */
function context(whose, { path, query }) {
	return {
		path: path.slice(1),
		query,
		user: whose,
		get cluster() {
			return known.cluster;
		},
		get vhosts() {
			return known.vhosts ?? [];
		},
		get administrators() {
			return known.administrators;
		},
		get diagnosis() {
			return known.diagnosis;
		},
		get silent() {
			return updates.silentSince > 0;
		},
		get paused() {
			return updates.paused;
		},
		get loading() {
			return shown?.c === this && shown.loadedFor !== selectionOf(this.query);
		},
		state: { place: JSON.stringify(path) },
		acts: {},
		forms: {},
		picked: new Set(),
		redraw: show,
		reload: () => load(true),
		set: (change, quiet) => go(link(here().path, { ...here().query, ...change }), quiet),
		may: (tag) => whose.tags.includes(tag) || whose.tags.includes('administrator'),
	};
}

/** @param {string[]} path @returns {Promise<View>} */
async function viewOf(path) {
	const file = fileOf(path);
	return file ? import(`./views/${file}.js`).catch(unloaded) : notFound;
}

/** Opens the view of the address, or passes the new parameters to the open one. */
async function navigate() {
	if (!user) return;
	const { path, query } = here();
	const to = redirect(path);
	if (to) return go(link(to.path, { ...query, ...to.query }), true);
	const mine = ++latest.navigation;
	const same = [wanted, shown].find((x) => x?.c.state.place === JSON.stringify(path));
	page.dataset.loading = same && same === shown ? 'data' : 'view';
	if (same) {
		if (selectionOf(query) !== selectionOf(same.c.query)) withdrawQuestions(same.c);
		if (same.c.query.open !== query.open) switchForm(same.c, query.open);
		same.c.query = query;
		want(same);
	} else {
		want(null);
		show(); // the navigation marks the new entry at once
		const view = await viewOf(path);
		if (mine !== latest.navigation) return;
		// The address may have changed again, with its hashchange event still to come, so it is not read anew.
		want({ c: context(user, { path, query }), view, data: null, loadedAt: 0, error: null });
	}
	show();
	await load(!same);
}

/** Makes a view the one to load, and abandons the load in progress. @param {Open | null} next */
function want(next) {
	if (wanted && wanted !== next && wanted !== shown) wanted.view.leave?.(wanted.c);
	wanted = next;
	latest.load++;
}

/**
 * Loads the data of the wanted view, draws it, and schedules the next load.
 * @param {boolean} [changed] whether a navigation or an action is the cause
 */
async function load(changed = false) {
	const open = wanted;
	if (!open) return;
	clearTimeout(updates.timer);
	const mine = ++latest.load;
	updates.startedAt ||= Date.now();
	watch(open.c, show);
	const settle = refresh(open.c, changed, show);
	/** @type {{data?: any, error?: any}} */
	const { data, error } = await open.view.load(open.c).then(
		(value) => ({ data: value }),
		(e) => ({ error: e }),
	);
	await settle();
	const loggedOut = error instanceof Refusal && error.status === 401 && !(await maybe('whoami').catch(() => true));
	if (mine !== latest.load) return;
	if (loggedOut) {
		sayFarewell(farewell() || t('Your session has ended. Log in again.'));
		return begin();
	}
	const silent = error instanceof Refusal && error.status === 0;
	updates.silentSince = silent ? updates.silentSince || updates.startedAt : 0;
	updates.startedAt = 0;
	const loaded = error ? error.kept : { data, at: Date.now() };
	Object.assign(open, { error: silent ? null : error }, loaded && { data: loaded.data, loadedAt: loaded.at, loadedFor: selectionOf(open.c.query) });
	delete page.dataset.loading;
	schedule();
	present(open);
	if (!error && !updates.paused && !document.hidden) refreshSources(open.c);
}

/** Puts a view on the screen. @param {Open} open */
function present(open) {
	const before = shown;
	shown = open;
	if (before !== open) {
		before?.view.leave?.(before.c);
		scrollTo(0, 0);
	}
	show();
	// A keyboard or a screen reader continues in the new view.
	if (before && before !== open) document.getElementById('main')?.focus({ preventScroll: true });
}

function schedule() {
	clearTimeout(updates.timer);
	if (!document.hidden && !updates.paused) updates.timer = setTimeout(load, everyMs);
}

function togglePause() {
	updates.paused = !updates.paused;
	clearTimeout(updates.timer);
	if (!updates.paused) load();
	show();
}

function show() {
	const open = shown ?? wanted;
	if (!open || !user) return;
	document.title = visible([open.view.title(open.c), known.cluster.cluster_name, 'Warren'].filter(Boolean).join(' · '));
	draw(page, frame(open, { silentSince: updates.silentSince, togglePause, logOut }));
}

/** Advances the times on the screen, and detects a node that accepts requests and never responds. */
function everySecond() {
	setTimeout(everySecond, 1000);
	if (document.hidden) return;
	const { startedAt } = updates;
	if (startedAt && lastResponse() < startedAt && Date.now() - startedAt > silentAfterMs) updates.silentSince ||= startedAt;
	if (updates.silentSince) show();
	else if (shown) tick(shown);
}

async function logOut() {
	belongTo(null);
	sayFarewell('');
	try {
		await ask('DELETE', 'warren/session');
	} catch (e) {
		if (e instanceof Refusal && e.status === 503) {
			sayFarewell(t('This browser is logged out, but a copy of its cookie may still work: {reason}', { reason: e.message }));
		} else {
			announce(() => h('p.notice.bad', { role: 'alert' }, t('The logout has failed, so your session may still be valid. Try again when the node responds.')));
			return show();
		}
	}
	begin();
}

/** Shows the page if there is a session, and the login form otherwise. */
async function begin() {
	clearTimeout(updates.timer);
	want(null);
	shown?.view.leave?.(shown.c);
	shown = user = null;
	latest.navigation++;
	Object.assign(updates, { paused: false, startedAt: 0, silentSince: 0 });
	forget();
	announce(null);
	try {
		user = await maybe('whoami');
	} catch (error) {
		// The node is starting or has no majority. The session may be valid, so this is no case for the login form.
		const restored = error instanceof Refusal && error.status === 503 ? await restore() : null;
		const diagnosis = await diagnose();
		if (restored && diagnosis?.anonymous) {
			user = restored;
			recover(diagnosis);
			navigate();
			return;
		}
		delete page.dataset.loading;
		draw(page, unavailable(error, diagnosis));
		updates.timer = setTimeout(beginWhenVisible, everyMs);
		return;
	}
	belongTo(user);
	if (user) {
		sayFarewell('');
		navigate();
		return;
	}
	const ways = (await maybe('warren/session').catch(() => null)) ?? { password: true };
	const state = { ways, bad: outcome() || farewell() };
	const redraw = () => {
		if (!user) draw(page, login(state, redraw, begin));
	};
	delete page.dataset.loading;
	redraw();
}

function beginWhenVisible() {
	if (document.hidden) updates.timer = setTimeout(beginWhenVisible, everyMs);
	else begin();
}

addEventListener('hashchange', navigate);
document.addEventListener('visibilitychange', () => {
	if (!user) return;
	clearTimeout(updates.timer);
	if (!document.hidden && !updates.paused) load();
});
document.documentElement.dataset.theme = localStorage.getItem('theme') ?? 'auto';
everySecond();
speak(language()).then(begin);
