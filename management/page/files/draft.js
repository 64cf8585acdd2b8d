// What a user has changed in a form. Everything else follows the object as it is now, so a form cannot send an old value.

import { stringify } from './json.js';

/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./fields.js').Argument} Argument */

/**
 * The value "instance" is no field. It changes if the object is created or deleted, which conflicts with any edit.
 * @typedef {object} Draft
 * @property {Obj} edits by the name of the field
 * @property {Obj} base the value that each edit replaces
 */

/** @param {unknown} a @param {unknown} b */
const isSame = (a, b) => stringify(a ?? '') === stringify(b ?? '');

/** @param {Argument[] | undefined} rows @param {string} key */
function textAt(rows, key) {
	const row = rows?.find((r) => r.key === key);
	return row && `${row.kind} ${row.value}`;
}

/** The keys that differ between two lists of arguments. @param {Argument[]} [a] @param {Argument[]} [b] */
export const differingKeys = (a = [], b = []) => [...new Set([...a, ...b].map((r) => r.key))].filter((key) => key && textAt(a, key) !== textAt(b, key));

/** @param {Argument[]} rows @param {Argument[]} from @param {string[]} keys */
const withRowsOf = (rows, from, keys) => [
	...rows.flatMap((row) => (keys.includes(row.key) ? from.filter((r) => r.key === row.key) : [row])),
	...from.filter((r) => keys.includes(r.key) && !textAt(rows, r.key)),
];

/** @param {Draft} draft @param {Obj} present @param {string} name @param {unknown} value */
export function edit({ edits, base }, present, name, value) {
	if (!Object.keys(edits).length) base.instance = present.instance;
	if (!(name in edits)) base[name] = present[name];
	edits[name] = value;
}

/** Lets the edits replace the present values. The user has seen those. @param {Draft} draft @param {Obj} present */
export function acknowledge({ base }, present) {
	for (const name of Object.keys(base)) base[name] = present[name];
}

/** The present values with the edits. Arguments are merged by their keys. @param {Draft} draft @param {Obj} present @returns {Obj} */
export function merge({ edits, base }, present) {
	const values = { ...present };
	for (const [name, value] of Object.entries(edits)) {
		if (Array.isArray(value)) {
			const edited = differingKeys(base[name], value);
			const others = differingKeys(base[name], present[name]).filter((key) => !edited.includes(key));
			base[name] = withRowsOf(base[name] ?? [], present[name] ?? [], others);
			values[name] = edits[name] = withRowsOf(value, present[name] ?? [], others);
		} else if (value instanceof Blob || !isSame(value, base[name])) {
			values[name] = value;
		}
	}
	return values;
}

/** The fields that both the user and somebody else have changed, each with its present value. @param {Draft} draft @param {Obj} present @returns {[string, unknown][]} */
export function conflicts({ edits, base }, present) {
	return Object.entries(edits).flatMap(([name, value]) => {
		if (!Array.isArray(value)) return [value, present[name]].some((v) => isSame(v, base[name])) || isSame(value, present[name]) ? [] : [[name, present[name]]];

		const isEdited = (/** @type {string} */ key) => textAt(value, key) !== textAt(base[name], key) && textAt(value, key) !== textAt(present[name], key);
		const keys = differingKeys(base[name], present[name]).filter(isEdited);
		return keys.map((key) => /** @type {[string, unknown]} */ ([key, present[name].find((/** @type {Argument} */ r) => r.key === key)?.value]));
	});
}

/** @param {Draft} draft @param {Obj} present */
export const isReplaced = ({ base }, present) => 'instance' in base && base.instance !== present.instance;
