// Forms that create and change objects. Help appears below each field, and an error beside the button.

import { h } from './dom.js';
import { focus, why } from './action.js';
import { Exact, parseNumber } from './json.js';
import { t } from './texts.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {{key: string, value: string, kind: string}} Argument */

/**
 * @typedef {object} Field
 * @property {string} name
 * @property {string} label
 * @property {'text' | 'password' | 'number' | 'datetime-local' | 'long' | 'choice' | 'check' | 'arguments' | 'file'} [kind]
 * @property {string} [help]
 * @property {[string, string][]} [options] of a choice: value and label
 * @property {[string, string, string][]} [known] of arguments: key, type, what it does
 * @property {boolean} [removable] of arguments: each row has a button that removes it
 * @property {boolean} [needed]
 * @property {boolean} [wide]
 * @property {(values: Obj) => boolean} [when] it is shown
 */

/**
 * @typedef {object} Form
 * @property {string} key
 * @property {string} open the button that opens it, a verb and its object
 * @property {string} [submit] the button that does it; the same if it is not given
 * @property {Field[]} fields
 * @property {Obj} [values] to begin with
 * @property {(values: Obj) => Promise<string | void>} run says what came of it
 * @property {boolean} [minor] its button is one among others
 * @property {boolean} [danger] it destroys something, so its buttons are red
 * @property {boolean} [silent] what came of it stands elsewhere
 * @property {boolean} [always] open from the start, and stays so
 * @property {(values: Obj) => Child} [beside] what the values would do
 * @property {() => boolean} [ready] whether it can be submitted; asked after beside
 */

/** Where something new is made, unless somebody says. @param {Context} c @returns {string} */
export const usualVHost = (c) => (c.vhosts.find((x) => x.name === c.query.vhost) ?? c.vhosts[0])?.name ?? '/';

/** The virtual host of something new, if there is a choice. @param {Context} c @returns {Field[]} */
export const vhostField = (c) =>
	c.vhosts.length > 1
		? [{ name: 'vhost', label: t('Virtual host'), kind: 'choice', options: c.vhosts.map((x) => [x.name, x.name]) }]
		: [];

/** The button of a form; the form itself is below, where it has room. @param {Context} c @param {Form} f */
export function opener(c, f) {
	const open = c.query.open === f.key;
	return h(
		'button',
		{
			key: `open ${f.key}`,
			type: 'button',
			class: open ? '' : f.danger ? 'danger' : f.minor ? '' : 'main',
			'aria-expanded': String(open),
			onclick: () => c.set({ open: open ? null : f.key }),
		},
		open ? t('Close') : f.open,
	);
}

/** @param {Context} c @param {Form} f @returns {Child} */
export function form(c, f) {
	/** @type {{values: Obj, busy?: boolean, bad?: string, good?: string}} */
	const now = c.forms[f.key] ?? (c.forms[f.key] = { values: { ...f.values } });
	if (!f.always && c.query.open !== f.key) {
		return now.good ? h('p.came.good', { key: f.key, role: 'status' }, now.good) : null;
	}
	const submit = async (/** @type {Event} */ e) => {
		e.preventDefault();
		Object.assign(now, { busy: true, bad: '', good: '' });
		c.redraw();
		try {
			const good = (await f.run(now.values)) || (f.silent ? '' : t('Done'));
			c.forms[f.key] = { values: f.always ? now.values : { ...f.values }, good };
			if (!f.always) c.set({ open: null }, true);
			await c.reload();
		} catch (error) {
			Object.assign(now, { busy: false, bad: why(error) });
		}
		c.redraw();
	};
	return h(
		'form.form',
		{
			key: f.key,
			onsubmit: submit,
			onkeydown: (/** @type {KeyboardEvent} */ e) => {
				if (e.key === 'Escape' && !f.always) c.set({ open: null });
			},
		},
		h(
			'div.fields',
			null,
			f.fields.filter((x) => !x.when || x.when(now.values)).map((x, i) => field(c, now.values, x, i === 0 && !f.always)),
		),
		f.beside?.(now.values),
		h(
			'div.buttons',
			null,
			h(f.danger ? 'button.danger' : 'button.main', { disabled: now.busy || f.ready?.() === false }, f.submit ?? f.open),
			!f.always && h('button', { type: 'button', onclick: () => c.set({ open: null }) }, t('Cancel')),
			now.bad && h('span.bad', { role: 'alert' }, now.bad),
			now.good && h('span.good', { role: 'status' }, now.good),
		),
	);
}

/** @param {Context} c @param {Obj} values @param {Field} x @param {boolean} first */
function field(c, values, x, first) {
	const put = (/** @type {any} */ v) => {
		values[x.name] = v;
		c.redraw();
	};
	const common = {
		name: x.name,
		required: x.needed,
		mounted: first ? focus : undefined,
		autocomplete: x.kind === 'password' ? 'new-password' : 'off',
	};
	const value = values[x.name] ?? '';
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
	if (x.kind === 'arguments') return h('fieldset.wide', { key: x.name }, h('legend', null, x.label), args(c, values, x), help);
	/** @type {Child} */
	let input = h('input', { ...typed, type: x.kind ?? 'text' });
	if (x.kind === 'datetime-local') input = h('input', { ...typed, type: x.kind, step: 1 });
	if (x.kind === 'long') input = h('textarea', { ...typed, rows: 6, spellcheck: 'false' });
	if (x.kind === 'file')
		input = h('input', { ...common, type: 'file', onchange: (/** @type {any} */ e) => put(e.target.files[0]) });
	if (x.kind === 'choice') {
		input = h(
			'select',
			{ ...common, value, onchange: (/** @type {any} */ e) => put(e.target.value) },
			(x.options ?? []).map(([v, label]) => h('option', { value: v, selected: v === value }, label)),
		);
	}
	return h('label', { key: x.name, class: x.wide || x.kind === 'long' ? 'wide' : '' }, h('span', null, x.label), input, help);
}

/** Keys with values of a type; the last row is empty. @param {Context} c @param {Obj} values @param {Field} x */
function args(c, values, x) {
	/** @type {Argument[]} */
	const rows = values[x.name] ?? (values[x.name] = []);
	if (rows.at(-1)?.key !== '') rows.push({ key: '', value: '', kind: 'string' });
	const known = x.known ?? [];
	/** @param {Argument} row @param {Partial<Argument>} change */
	const put = (row, change) => {
		Object.assign(row, change);
		const hint = known.find(([key]) => key === change.key);
		if (hint) row.kind = hint[1];
		values[x.name] = rows.filter((r, i) => r.key || r.value || i === rows.length - 1);
		c.redraw();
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

/** Arguments as the API takes them. @param {Argument[] | undefined} rows */
export function argumentsOf(rows) {
	/** @type {Obj} */
	const out = {};
	for (const { key, value, kind } of rows ?? []) {
		if (!key) continue;
		if (kind === 'number' && (value.trim() === '' || !Number.isFinite(Number(value))))
			throw new Error(t('{key} must be a number.', { key }));
		out[key] =
			kind === 'number'
				? parseNumber(value)
				: kind === 'boolean'
					? value !== 'false'
					: kind === 'list'
						? value
								.split(',')
								.map((v) => v.trim())
								.filter(Boolean)
						: value;
	}
	return out;
}

/** The rows of arguments that are there. @param {Obj | undefined} all @returns {Argument[]} */
export function rowsOf(all) {
	return Object.entries(all ?? {}).map(([key, v]) => ({
		key,
		kind: Array.isArray(v) ? 'list' : v instanceof Exact ? 'number' : typeof v,
		value: Array.isArray(v) ? v.join(', ') : String(v),
	}));
}
