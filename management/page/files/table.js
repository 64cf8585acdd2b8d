// Lists: columns by choice, sorted, filtered and paged by the node. On a phone a row has two
// lines: the name, and the other cells with their labels.

import { h } from './dom.js';
import { exact } from './format.js';
import { dimmed, headed } from './rows.js';
import { keepVisible, pick, report } from './selection.js';
import { t } from './texts.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

/**
 * @typedef {object} Column
 * @property {string} id
 * @property {string} label
 * @property {(row: Obj) => Child} show
 * @property {string} [sort] the field that the node sorts by
 * @property {boolean} [number]
 * @property {boolean} [off] shown only when it is chosen
 * @property {boolean} [phone] false hides it on a phone
 */

/**
 * @typedef {object} Options
 * @property {string} name what is remembered under
 * @property {Column[]} columns the first is always there, and names the row
 * @property {(row: Obj) => string} key
 * @property {(chosen: Obj[]) => Child} [actions] for rows that are selected
 * @property {Child} [empty] what an empty list teaches
 * @property {string | false} [hidden] what the user may not see. It replaces empty
 * @property {Child} [tools] beside the filter
 */

/** A table with more columns gets narrower ones, so that it fits the screen. */
const roomyColumnsMax = 8;

/**
 * A list with its filter, its columns and its pages.
 * @param {Context} c
 * @param {Obj} data an answer of list
 * @param {Options} o
 * @returns {Child}
 */
export function table(c, data, o) {
	const rows = /** @type {Obj[]} */ (data.items);
	const filtered = Boolean(c.query.name);
	keepVisible(c, rows.map(o.key));

	let none = o.hidden ? t('There is nothing here that you may see.') : (o.empty ?? t('No entries.'));
	if (filtered) none = t('No name matches “{name}”.', { name: c.query.name });
	return h(
		'section.list',
		null,
		h('div.tools', null, filter(c), !c.loading && counted(data, filtered), h('span.space'), o.tools, chooser(c, o)),
		report(c),
		selected(c, rows, o),
		rows.length ? grid(c, rows, o) : h('div.empty', null, c.loading ? t('Searching…') : none),
		o.hidden && h('p.muted.hidden-rows', null, o.hidden),
		pages(c, data),
	);
}

/** @param {Context} c */
function filter(c) {
	const regex = Boolean(c.query.regex);
	return h(
		'span.filter',
		null,
		h('input', {
			type: 'search',
			placeholder: regex ? t('Filter by a regular expression') : t('Filter by name'),
			'aria-label': t('Filter'),
			value: c.query.name ?? '',
			oninput: (/** @type {any} */ e) => c.set({ name: e.target.value, page: null }, true),
		}),
		h(
			'button.quiet.mono',
			{
				type: 'button',
				'aria-pressed': String(regex),
				title: t('Regular expression'),
				onclick: () => c.set({ regex: regex ? null : '1', page: null }),
			},
			'.*',
		),
	);
}

/** @param {Obj} data @param {boolean} filtered */
function counted(data, filtered) {
	if (data.total_count === undefined) return null;
	const total = exact(data.total_count);
	return h(
		'span.muted',
		{ role: 'status' },
		filtered ? t('{some} of {all}', { some: exact(data.filtered_count), all: total }) : total,
	);
}

/** What is shown of a list is remembered. @param {Options} o @returns {string[]} */
function chosen(o) {
	const kept = localStorage.getItem(`columns ${o.name}`);
	const ids = kept === null ? o.columns.filter((x) => !x.off).map((x) => x.id) : kept.split(' ');
	return [o.columns[0].id, ...ids];
}

/** @param {Context} c @param {Options} o */
function chooser(c, o) {
	if (!o.columns.some((x) => x.off)) return null;
	const ids = chosen(o);
	/** @param {Column} x */
	const flip = (x) => {
		const next = o.columns.filter((y) => (y === x) !== ids.includes(y.id)).map((y) => y.id);
		localStorage.setItem(`columns ${o.name}`, next.join(' '));
		c.redraw();
	};
	return h(
		'details.menu',
		{ key: 'columns' },
		h('summary', null, t('Columns')),
		h(
			'div.sheet',
			null,
			o.columns
				.slice(1)
				.map((x) =>
					h('label', null, h('input', { type: 'checkbox', checked: ids.includes(x.id), onchange: () => flip(x) }), x.label),
				),
		),
	);
}

/** @param {Context} c @param {Obj[]} rows @param {Options} o */
function grid(c, rows, o) {
	const ids = chosen(o);
	const columns = o.columns.filter((x) => ids.includes(x.id));
	return h(
		'div.scroll',
		null,
		h(
			'table',
			{ class: [o.actions && 'picks', columns.length > roomyColumnsMax && 'dense'].filter(Boolean).join(' ') },
			h(
				'thead',
				null,
				h(
					'tr',
					null,
					o.actions && h('th.pick', null, pickAll(c, rows, o)),
					columns.map((x) => heading(c, x)),
				),
			),
			h(
				'tbody',
				null,
				rows.map((row) => {
					const key = o.key(row);
					const picked = c.picked.has(key);
					return h(
						'tr',
						{ key, class: picked ? 'picked' : '' },
						o.actions &&
							h(
								'td.pick',
								null,
								h('input', {
									type: 'checkbox',
									checked: picked,
									'aria-label': t('Select {name}', { name: key }),
									onchange: () => pick(c, [key], !picked),
								}),
							),
						columns.map((x, i) => cell(x, x.show(row), i === 0)),
					);
				}),
			),
		),
	);
}

/** @param {Column} x @param {Child} content @param {boolean} first */
function cell(x, content, first) {
	const classes = [x.number && 'right', x.phone === false && 'roomy', !first && dimmed(content)];
	return h(
		first ? 'th' : 'td',
		{ key: x.id, class: classes.filter(Boolean).join(' '), scope: first ? 'row' : undefined, 'data-label': x.label },
		content,
	);
}

/** @param {Context} c @param {Obj[]} rows @param {Options} o */
function pickAll(c, rows, o) {
	const keys = rows.map(o.key);
	const all = keys.every((key) => c.picked.has(key));
	return h('input', {
		type: 'checkbox',
		'aria-label': t('Select all on this page'),
		checked: all,
		indeterminate: !all && keys.some((key) => c.picked.has(key)),
		onchange: () => pick(c, keys, !all),
	});
}

/** @param {Context} c @param {Obj[]} rows @param {Options} o */
function selected(c, rows, o) {
	const some = rows.filter((row) => c.picked.has(o.key(row)));
	const acts = Object.keys(c.acts).filter((key) => key.startsWith('selected'));
	if (!some.length) for (const key of acts) if (c.acts[key].stage !== 'busy') delete c.acts[key]; // there is nothing to ask about
	if (!o.actions || (!some.length && !acts.some((key) => c.acts[key]))) return null;
	return h('div.selected', null, some.length > 0 && h('b', null, t('{n} selected', { n: some.length })), o.actions(some));
}

/** @param {Context} c @param {Column} x */
function heading(c, x) {
	const on = x.sort && c.query.sort === x.sort;
	const order = on ? (c.query.reverse ? 'descending' : 'ascending') : undefined;
	// What matters most comes first: the largest number, the first name. Then the other way,
	// then as the list is by itself.
	const first = x.number ? '1' : null;
	const second = x.number ? null : '1';
	const now = c.query.reverse ?? null;
	const next = !on
		? { sort: x.sort ?? null, reverse: first }
		: now === first
			? { sort: x.sort ?? null, reverse: second }
			: { sort: null, reverse: null };
	return h(
		'th',
		{ key: x.id, class: x.number ? 'right' : '', 'aria-sort': order, scope: 'col' },
		x.sort
			? h(
					'button.sort',
					{ type: 'button', onclick: () => c.set({ ...next, page: null }) },
					x.label,
					h('span.arrow', { 'aria-hidden': 'true' }, on ? (c.query.reverse ? '↓' : '↑') : ''),
				)
			: headed(x.label),
	);
}

/** @param {Context} c @param {Obj} data */
function pages(c, data) {
	if (!(data.page_count > 1)) return null;
	/** @param {number} to @param {string} label */
	const turn = (to, label) =>
		h(
			'button',
			{ type: 'button', disabled: to < 1 || to > data.page_count, onclick: () => c.set({ page: to > 1 ? String(to) : null }) },
			label,
		);
	return h(
		'nav.pages',
		{ 'aria-label': t('Pages') },
		turn(data.page - 1, t('Previous')),
		h('span', null, t('Page {n} of {all}', { n: data.page, all: exact(data.page_count) })),
		turn(data.page + 1, t('Next')),
	);
}
