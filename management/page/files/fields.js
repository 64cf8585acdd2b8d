// The fields of forms, and the rows in which arguments are edited.

import { h } from './dom.js';
import { focus } from './action.js';
import { plain } from './format.js';
import { Exact, parseNumber, stringify } from './json.js';
import { t } from './texts.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {{key: string, value: string, kind: string, stored?: unknown}} Argument stored is the exact value of a row that was not edited */

/**
 * @typedef {object} Field
 * @property {string} name
 * @property {string} label
 * @property {'text' | 'password' | 'long' | 'choice' | 'check' | 'arguments' | 'file'} [kind]
 * @property {string} [help]
 * @property {[string, string][]} [options] of a choice: value and label
 * @property {[string, string, string][]} [known] of arguments: key, type, what it does
 * @property {boolean} [removable] of arguments: each row has a button that removes it
 * @property {boolean} [needed]
 * @property {boolean} [fixed] it names the object, and cannot change
 * @property {boolean} [selects] it chooses the object whose values the other fields show
 * @property {boolean} [wide]
 * @property {(values: Obj) => boolean} [when] it is shown
 */

/** @param {Field} x @param {any} given its value @param {(value: any) => void} put @param {boolean} first */
export function field(x, given, put, first) {
	const common = {
		name: x.name,
		required: x.needed,
		disabled: x.fixed,
		mounted: first ? focus : undefined,
		autocomplete: x.kind === 'password' ? 'new-password' : 'off',
	};
	const value = given ?? '';
	const typed = { ...common, value, oninput: (/** @type {any} */ e) => put(e.target.value) };
	const help = x.help && h('small', null, x.help);
	if (x.kind === 'check') {
		return h(
			'label.check',
			{ key: x.name },
			h('input', {
				...common,
				type: 'checkbox',
				checked: Boolean(value),
				onchange: (/** @type {any} */ e) => put(e.target.checked),
			}),
			h('span', null, x.label, help),
		);
	}
	if (x.kind === 'arguments') return h('fieldset.wide', { key: x.name }, h('legend', null, x.label), args(x, given ?? [], put), help);
	/** @type {Child} */
	let input = h('input', { ...typed, type: x.kind ?? 'text' });
	if (x.kind === 'long') input = h('textarea', { ...typed, rows: 6, spellcheck: 'false' });
	if (x.kind === 'file') {
		const choose = (/** @type {any} */ e) => put(e.target.files[0]);
		input = h('input', { ...common, type: 'file', onchange: choose, oncancel: choose }); // choosing the same file again counts as cancelling
	}
	if (x.kind === 'choice') {
		input = h(
			'select',
			{ ...common, value, onchange: (/** @type {any} */ e) => put(e.target.value) },
			(x.options ?? []).map(([v, label]) => h('option', { value: v, selected: v === value }, label)),
		);
	}
	return h('label', { key: x.name, class: x.wide || x.kind === 'long' ? 'wide' : '' }, h('span', null, x.label), input, help);
}

/** Keys with values of a type; the last row is empty. @param {Field} x @param {Argument[]} given @param {(rows: Argument[]) => void} putRows */
function args(x, given, putRows) {
	const rows = given.at(-1)?.key === '' ? given : [...given, { key: '', value: '', kind: 'string' }];
	const known = x.known ?? [];
	/** @param {Argument} row @param {Partial<Argument>} change */
	const put = (row, change) => {
		const kind = known.find(([key]) => key === change.key)?.[1] ?? row.kind;
		const next = rows.map((r) => (r === row ? { key: r.key, value: r.value, kind, ...change } : r));
		putRows(next.filter((r) => r.key || r.value || (r === next.at(-1) && r.kind !== 'string')));
	};
	/** @param {Argument} row */
	const remover = (row) =>
		h(
			'button.quiet',
			{ type: 'button', 'aria-label': t('Remove {key}', { key: row.key }), onclick: () => put(row, { key: '', value: '' }) },
			t('Remove'),
		);
	return [
		rows.map((row, i) =>
			h(
				'div.argument',
				{ key: `row ${i}`, class: x.removable && 'removable' },
				h('input', {
					'aria-label': t('Key'),
					placeholder: t('Key'),
					value: row.key,
					list: `known ${x.name}`,
					oninput: (/** @type {any} */ e) => put(row, { key: e.target.value }),
				}),
				row.kind === 'boolean'
					? h(
							'select',
							{
								'aria-label': t('Value'),
								value: row.value || 'true',
								onchange: (/** @type {any} */ e) => put(row, { value: e.target.value }),
							},
							['true', 'false'].map((v) => h('option', { value: v }, v)),
						)
					: h('input', {
							'aria-label': t('Value'),
							placeholder: row.kind === 'list' ? t('Comma-separated values') : t('Value'),
							value: row.value,
							oninput: (/** @type {any} */ e) => put(row, { value: e.target.value }),
						}),
				h(
					'select',
					{ 'aria-label': t('Type'), value: row.kind, onchange: (/** @type {any} */ e) => put(row, { kind: e.target.value }) },
					[
						['string', t('String')],
						['number', t('Number')],
						['boolean', t('Boolean')],
						['list', t('List')],
					].map(([v, label]) => h('option', { value: v, selected: v === row.kind }, label)),
				),
				x.removable && h('span', null, row.key && remover(row)),
				h('small', null, known.find(([key]) => key === row.key)?.[2]),
			),
		),
		h(
			'datalist',
			{ id: `known ${x.name}` },
			known.map(([key, , does]) => h('option', { value: key }, does)),
		),
	];
}

/**
 * The page reads no number: it sends a text such as 90min or 10.000 to the node. Only what JSON spells alike is sent as a
 * number, so that it comes back as one.
 * @param {Argument} row
 * @param {boolean} isKnown the node knows that the key has a number. For a header, it would keep a text
 */
function valueOfRow({ key, value, kind, stored }, isKnown) {
	if (stored !== undefined) return stored;
	if (kind === 'boolean') return value !== 'false';
	if (kind === 'list') return value.split(',').map((v) => v.trim()).filter(Boolean);
	if (kind !== 'number') return value;

	const text = value.trim();
	if (stringify(parseNumber(text)) === text && text !== 'null') return parseNumber(text);
	if (isKnown && text) return text;
	throw new Error(t('{key} must be a plain number, such as 10000 or 2.5.', { key }));
}

/** Arguments as the API takes them. @param {Argument[]} [rows] @param {Field['known']} [known] @returns {Obj} */
export function argumentsOf(rows = [], known = []) {
	const twice = rows.find((row, i) => row.key && rows.slice(0, i).some((other) => other.key === row.key));
	if (twice) throw new Error(t('{key} is listed twice.', { key: twice.key }));

	const isKnown = (/** @type {Argument} */ row) => known.some(([key, kind]) => key === row.key && kind === 'number');
	return Object.fromEntries(rows.filter((row) => row.key).map((row) => [row.key, valueOfRow(row, isKnown(row))]));
}

/** The rows of arguments that are there. A table or a null has no type in the form, and is shown as JSON. @param {Obj | undefined} all @returns {Argument[]} */
export function rowsOf(all) {
	return Object.entries(all ?? {}).map(([key, stored]) => {
		if (Array.isArray(stored)) return { key, kind: 'list', value: stored.map(plain).join(', '), stored };
		const kind = stored instanceof Exact ? 'number' : typeof stored;
		return { key, kind: kind === 'object' ? 'string' : kind, value: plain(stored), stored };
	});
}
