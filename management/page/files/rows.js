// Reads the rows of a list, and draws small tables. The overview needs only these, so table.js is not part of the first load.

import { h } from './dom.js';
import { get } from './api.js';
import { t } from './texts.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./app.js').Context} Context */

export const pageSize = 100;

/**
 * Reads the page of a list that the address asks for.
 * @param {Context} c
 * @param {string} path
 * @param {Record<string, string | number | boolean>} [more]
 */
export async function list(c, path, more = {}) {
	const { page, name, regex, sort, reverse } = c.query;
	const ask = {
		page: page || 1,
		page_size: pageSize,
		name,
		use_regex: regex && 'true',
		sort,
		sort_reverse: reverse && 'true',
		...more,
	};
	const found = await get(path, ask);
	if (found.items.length || !(Number(page) > 1)) return found;
	c.set({ page: null }, true); // the list has become shorter
	return get(path, { ...ask, page: 1 });
}

/** What heads a column: one of buttons has a name for those who hear it. @param {string} label */
export const headed = (label) => label || h('span.heard', null, t('Actions'));

/** @param {Child} child @returns {string} */
function textOf(child) {
	if (Array.isArray(child)) return child.map(textOf).join('');
	if (child === null || child === undefined || typeof child === 'boolean') return '';
	return typeof child === 'object' ? textOf(child.children) : String(child);
}

/** Returns the class of a cell that is zero or unknown. @param {Child} content */
export function dimmed(content) {
	const text = textOf(content);
	if (text === '–') return 'none';
	return /^0(\sB)?(\/s)?$/.test(text) ? 'zero' : undefined;
}

/**
 * A small table of what is known whole.
 * @param {string[]} heads
 * @param {Child[][]} rows
 * @param {string} [empty]
 */
export function small(heads, rows, empty) {
	if (!rows.length) return h('p.muted', null, empty ?? t('No entries.'));
	return h(
		'div.scroll',
		null,
		h(
			'table',
			null,
			h(
				'thead',
				null,
				h(
					'tr',
					null,
					heads.map((x) => h('th', { scope: 'col' }, headed(x))),
				),
			),
			h(
				'tbody',
				null,
				rows.map((row) =>
					h(
						'tr',
						null,
						row.map((x, i) => h(i ? 'td' : 'th', { 'data-label': heads[i], class: i > 0 && dimmed(x), scope: i ? undefined : 'row' }, x)),
					),
				),
			),
		),
	);
}
