// The navigation: a rail with groups. A phone has a bottom bar, whose last entry opens the rail.

import { h } from './dom.js';
import { here, link } from './address.js';
import { offset, zone } from './format.js';
import { administered } from './role.js';
import { t } from './texts.js';
import { views } from './views.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./views.js').Entry} Entry */

/** The bottom bar has the first four of these that the user sees. */
const mostUsed = ['', 'queues', 'dead-letters', 'nodes', 'connections', 'exchanges'];

const groups = () => ({ '': '', messaging: t('Messaging'), clients: t('Clients'), cluster: t('Cluster'), access: t('Access') });

/** @param {string} [d] a path on a grid of 20 */
export const icon = (d) => h('svg.icon', { viewBox: '0 0 20 20', 'aria-hidden': 'true' }, h('path', { d }));

/** Closes the rail on a phone. It is set while the rail is open. @type {(() => void) | null} */
let close = null;

/** @param {Context} c */
export function navigation(c) {
	const visible = views.filter((v) => !v.tag || v.tag.split(' ').some(c.may) || (v.ofVHost && administered(c).length > 0));
	const bar = mostUsed.flatMap((at) => visible.filter((v) => v.at === at)).slice(0, 4);
	const open = () => {
		close = () => {
			close = null;
			c.redraw();
		};
		c.redraw();
		/** @type {HTMLElement | null} */ (document.querySelector('.rail a'))?.focus();
	};
	return [
		h(
			'nav.rail',
			{ id: 'rail', class: close && 'open', 'aria-label': t('Views') },
			Object.entries(groups()).map(([group, name]) => {
				const entries = visible.filter((v) => v.group === group);
				return (
					entries.length > 0 &&
					h(
						'div',
						{ key: group, role: name ? 'group' : null, 'aria-label': name || null },
						name && h('p', { 'aria-hidden': 'true' }, name),
						entries.map(entry),
					)
				);
			}),
			h(
				'div.foot',
				null,
				visible.filter((v) => v.group === 'foot').map(entry),
				h('small', { title: zone() }, t('Times are in {zone}.', { zone: offset() })),
				h('small', null, `Warren ${c.cluster.warren_version ?? ''}`),
			),
		),
		h(
			'nav.bottom',
			{ 'aria-label': t('Main views') },
			bar.map(entry),
			h(
				'button',
				{
					type: 'button',
					class: bar.some(current) ? null : 'current',
					'aria-expanded': String(Boolean(close)),
					'aria-controls': 'rail',
					onclick: close ?? open,
				},
				icon('M4 10h.01M10 10h.01M16 10h.01'),
				h('span', null, t('Menu')),
			),
		),
	];
}

/** @param {Entry} v */
const current = (v) => v.at === (here().path[0] ?? '');

/** @param {Entry} v */
const entry = (v) =>
	h(
		'a',
		{ key: v.at, href: link([v.at].filter(Boolean)), 'aria-current': current(v) ? 'page' : undefined },
		icon(v.icon),
		h('span', null, v.name()),
	);

document.addEventListener('click', (e) => {
	if (!(/** @type {Element} */ (e.target).closest('.bottom button'))) close?.();
});
document.addEventListener('keydown', (e) => {
	if (e.key === 'Escape') close?.();
});
