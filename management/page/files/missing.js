// The views for an unknown address, a missing object, and a view whose file did not load.

import { h } from './dom.js';
import { get, Refusal } from './api.js';
import { link } from './address.js';
import { absent } from './refusal.js';
import { t } from './texts.js';
import { views } from './views.js';

/** @typedef {import('./app.js').View} View */

/** @param {string} title @param {string} text @param {string} at the view to go back to @param {{vhost?: null}} [query] */
const explain = (title, text, at, query) =>
	h(
		'section.missing',
		{ key: 'missing' },
		h('h1', null, title),
		h('p.words', null, text),
		h('a', { href: link([at].filter(Boolean), query) }, t('Back to {view}', { view: views.find((v) => v.at === at)?.name() ?? '' })),
	);

/** @type {View} */
export const notFound = {
	title: () => t('Page not found'),
	load: async () => ({}),
	show: (c) =>
		explain(t('Page not found'), t('Warren has no view at {address}.', { address: link(JSON.parse(c.state.place)).split('?')[0] }), ''),
};

/** Names the object of a view whose load returned 404. @param {import('./app.js').Context} c */
export function missing(c) {
	const [at, ...names] = JSON.parse(c.state.place);
	const name = names.at(-1) ?? c.query.vhost;
	if (name === undefined) return notFound.show(c, null);
	if (!names.length || !absent[at]) return explain(t('Not found'), absent.vhosts({ name }), '', { vhost: null });
	return explain(t('Not found'), absent[at]({ name, vhost: names[0] }), at);
}

/**
 * Stands in for a view whose file did not load. A browser remembers a failed import, so the page
 * reloads itself when a node that was down responds again.
 * @param {unknown} cause
 * @returns {View}
 */
export function unloaded(cause) {
	let wasDown = false;
	return {
		title: () => t('Not available'),
		load: async () => {
			await get('whoami').catch((e) => {
				wasDown ||= e instanceof Refusal && e.status === 0;
				throw e;
			});
			if (wasDown) location.reload();
			throw new Error(t('This view did not load. Reload the page. Cause: {cause}', { cause: String(cause) }));
		},
		show: () => null,
	};
}
