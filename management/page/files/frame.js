// The frame around every view: the top bar, the navigation, and notices about stale data.

import { h } from './dom.js';
import { Refusal } from './api.js';
import { link } from './address.js';
import { announcement } from './announcement.js';
import { known } from './cluster.js';
import { duration } from './format.js';
import { colour, headline } from './health.js';
import { logo } from './login.js';
import { missing } from './missing.js';
import { icon, navigation } from './navigation.js';
import { why } from './refusal.js';
import { withOrphans } from './orphans.js';
import { search } from './search.js';
import { standbyNotice } from './standby.js';
import { language, speak, t } from './texts.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./app.js').Open} Open */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {{silentSince: number, togglePause: () => void, logOut: () => void}} Page */

/** @param {Open} open @param {Page} page @returns {Child} */
export function frame(open, page) {
	const { c, view, data, error } = open;
	const skip = (/** @type {Event} */ e) => {
		e.preventDefault();
		document.getElementById('main')?.focus();
	};
	const gone = error instanceof Refusal && error.status === 404;
	return [
		h('a.skip', { href: '#main', onclick: skip }, t('Skip to content')),
		top(open, page),
		navigation(c),
		h(
			'main',
			{ id: 'main', tabindex: -1, class: c.silent || error ? 'stale' : null, 'aria-label': view.title(c) },
			announcement(c),
			silence(open, page.silentSince),
			standbyNotice(known.diagnosis?.standby),
			c.paused && h('p.paused.warn', null, t('Updates are paused.')),
			gone
				? missing(c)
				: [
						Boolean(error) && failure(open),
						data !== null && h('div.view', { key: c.state.place, 'data-place': c.state.place, 'aria-busy': c.loading && 'true' }, withOrphans(c, () => view.show(c, data))),
					],
		),
	];
}

/** @param {Open} open @param {Page} page */
function top(open, page) {
	const { c } = open;
	const [shade, state] = sign(c);
	const pause = c.paused ? t('Resume updates') : t('Pause updates');
	return h(
		'header.top',
		null,
		h('a.brand', { href: link([]) }, logo(), 'Warren'),
		h(
			'a.cluster',
			{ href: link([]), title: state },
			h('span', { class: `dot ${shade}`, role: 'img', 'aria-label': state }),
			h('b', null, c.cluster.cluster_name),
		),
		vhosts(c),
		search(c),
		h('span.space'),
		h('small.updated', { id: 'updated', class: c.paused || c.silent ? 'warn' : null }, updated(open)),
		h(
			'button.quiet.pause',
			{ type: 'button', class: c.paused && 'on', title: pause, 'aria-label': pause, onclick: page.togglePause },
			icon(c.paused ? 'M7 5l8 5-8 5z' : 'M7.5 5v10M12.5 5v10'),
		),
		h('span.buttons.roomy', null, choices(c)),
		h(
			'details.menu.user',
			{ key: 'user' },
			h('summary', null, icon('M10 10a3 3 0 1 0 0-6 3 3 0 0 0 0 6M4 17c0-6 12-6 12 0'), h('span', null, c.user.name)),
			h(
				'div.sheet',
				null,
				h('p.compact', null, c.user.name),
				h('p.muted', null, c.user.tags.join(', ')),
				h('span.buttons.compact', null, choices(c)),
				h('button', { type: 'button', onclick: page.logOut }, t('Log out')),
			),
		),
	);
}

/** @param {Open} open */
function updated({ loadedAt }) {
	if (!loadedAt) return '';
	const age = Date.now() - loadedAt;
	return age < 1000 ? t('Updated just now') : t('Updated {time} ago', { time: duration(age) });
}

/** Advances the time since the last update, without drawing the view. @param {Open} open */
export function tick(open) {
	const text = document.getElementById('updated')?.firstChild;
	if (text) text.nodeValue = updated(open);
}

/** The colour of the cluster's state, and the state in words. @param {Context} c @returns {[string, string]} */
function sign(c) {
	if (c.silent) return ['red', t('This node is not responding.')];
	if (c.paused) return ['', t('Updates are paused.')];
	return [colour(known.diagnosis?.level), headline(known.diagnosis)];
}

/** Explains a failed load. Without a majority the diagnosis names the cause better than the refusal. @param {Open} open */
function failure(open) {
	const cause = known.diagnosis?.anonymous
		? [h('b', null, headline(known.diagnosis)), ' ', h('a', { href: link([]) }, t('See what to do.'))]
		: why(open.error);
	return h('p.notice.bad', null, h('span', { role: 'alert' }, cause), ' ', outdated(open));
}

/** @param {Open} open */
function outdated({ c, loadedAt }) {
	if (!loadedAt) return null;
	const age = t('Below is the last known data, which is {time} old.', { time: duration(Date.now() - loadedAt) });
	return h('span.outdated', null, age, c.loading && [' ', t('Your new selection does not apply to it.')]);
}

/** Links to the other nodes while this one is down. The session is valid on all of them. @param {Open} open @param {number} since */
function silence(open, since) {
	if (!since) return null;
	const { cluster } = open.c;
	const others = /** @type {Obj[]} */ (cluster.listeners ?? []).filter((x) => `${x.protocol}:` === location.protocol && x.node !== cluster.node);
	return h(
		'div.notice.bad',
		{ key: 'silence' },
		// The times change every second, so they are outside the alert that a screen reader announces.
		h('span.heard', { role: 'alert' }, t('This node is not responding.')),
		h('b', null, t('{node} has not responded for {time}.', { node: cluster.node ?? t('This node'), time: duration(Date.now() - since) })),
		' ',
		outdated(open),
		' ',
		others.length > 0 && t('Continue on another node:'),
		' ',
		others.map((x) => [h('a', { href: `${location.protocol}//${elsewhere(x)}:${x.port}/${location.hash}` }, x.node), ' ']),
	);
}

/** The host of another node as this browser reaches it. @param {Obj} x */
function elsewhere(x) {
	const local = /^(127\.|::1$|0\.0\.0\.0$|::$|$)/.test(x.ip_address ?? '');
	return local ? location.hostname : x.ip_address.includes(':') ? `[${x.ip_address}]` : x.ip_address;
}

/** @param {Context} c */
function vhosts(c) {
	if (c.vhosts.length < 2 && !c.query.vhost) return null;
	const names = new Set([...c.vhosts.map((x) => x.name), c.query.vhost].filter(Boolean));
	return h(
		'select.vhost',
		{
			key: 'vhost',
			'aria-label': t('Virtual host'),
			value: c.query.vhost ?? '',
			onchange: (/** @type {any} */ e) => c.set({ vhost: e.target.value || null, page: null }),
		},
		h('option', { value: '' }, t('All virtual hosts')),
		[...names].map((name) => h('option', { value: name, selected: name === c.query.vhost }, name)),
	);
}

/** The language and the colours. @param {Context} c */
function choices(c) {
	const other = language() === 'zh' ? 'en' : 'zh';
	const turn = () => speak(other).then(c.redraw);
	return [
		h('button.quiet', { type: 'button', title: t('Language'), lang: other, onclick: turn }, other === 'zh' ? '中文' : 'English'),
		theme(c),
	];
}

/** @param {Context} c */
function theme(c) {
	const now = document.documentElement.dataset.theme ?? 'auto';
	const next = { auto: 'dark', dark: 'light', light: 'auto' }[now] ?? 'auto';
	const names = { auto: t('System'), dark: t('Dark'), light: t('Light') };
	return h(
		'button.quiet',
		{
			type: 'button',
			title: names[/** @type {'auto'} */ (now)],
			'aria-label': `${t('Theme')}: ${names[/** @type {'auto'} */ (now)]}`,
			onclick: () => {
				document.documentElement.dataset.theme = next;
				localStorage.setItem('theme', next);
				c.redraw();
			},
		},
		{ auto: '◐', dark: '●', light: '○' }[now],
	);
}

// A menu closes on Escape, and when the pointer or the focus goes elsewhere.
for (const event of ['click', 'focusin', 'keydown']) {
	document.addEventListener(event, (e) => {
		for (const menu of document.querySelectorAll('details.menu[open]')) {
			const escape = /** @type {KeyboardEvent} */ (e).key === 'Escape';
			if (escape || !menu.contains(/** @type {Node} */ (e.target))) menu.removeAttribute('open');
		}
	});
}
