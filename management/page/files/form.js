// Forms that create and change objects. Help appears below each field, and an error beside the button.
//
// A form keeps only the user's edits (draft.js), and discards them when it closes. It cannot be submitted while its view or
// its preview is loading.

import { h } from './dom.js';
import { here } from './address.js';
import { loadPreview, outdatedNotice, showPreview } from './consent.js';
import { acknowledge, conflicts, edit, isReplaced, merge } from './draft.js';
import { field } from './fields.js';
import { stringify } from './json.js';
import { markDrawn } from './orphans.js';
import { isOutdated, isOvertaken, why } from './refusal.js';
import { t } from './texts.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./consent.js').Consent} Consent */
/** @typedef {import('./fields.js').Field} Field */

/**
 * @typedef {object} Form
 * @property {string} key
 * @property {string} open the button that opens it, a verb and its object
 * @property {string} [submit] the button that does it; the same if it is not given
 * @property {Field[]} fields
 * @property {Obj | ((edits: Obj) => Obj)} [values] what is true now
 * @property {Obj} [scope] what it acts on. It stays as it was when the form opened, and is among the values as "scope"
 * @property {(values: Obj) => Promise<Present>} [reread] for a form that changes an object: reads it just before the change
 * @property {(values: Obj) => Promise<Obj | null>} [preview] what the values would do
 * @property {(found: Obj, consent: Consent, values: Obj) => Child} [effects] shows the preview
 * @property {(found: Obj) => boolean} [isWorthwhile] whether a previewed change can be submitted
 * @property {(values: Obj, s: Submission) => Promise<string | void>} run says what came of it
 * @property {boolean} [minor] its button is one among others
 * @property {boolean} [quiet] its button looks like a link
 * @property {boolean} [danger] it destroys something, so its buttons are red
 * @property {boolean} [silent] what came of it stands elsewhere
 * @property {boolean} [always] open from the start, and stays so
 * @property {(values: Obj) => Child} [beside] remarks on the values
 */

/**
 * An object as it is now.
 * @typedef {object} Present
 * @property {Obj} values of the fields
 * @property {Record<string, string>} condition the headers with which a change overwrites nothing else
 * @property {any} [value] the object as the API has it
 */

/** @typedef {Present & {consent: Consent}} Submission */

/** @typedef {import('./draft.js').Draft & {vhost?: string, hasObject?: boolean, mayBeSaved?: boolean, scope?: Obj, consent?: Consent & {of: string}, isOutdated?: boolean, busy?: boolean, bad?: string, good?: string}} State */

/** How long typing rests before a preview is requested. */
const restMs = 300;

/** The virtual hosts in which the user can create something. @param {Context} c */
const reachable = (c) => c.vhosts.filter((x) => !x.out_of_reach);

/** Where something new is made, unless somebody says. @param {Context} c @returns {string} */
export const usualVHost = (c) => (reachable(c).find((x) => x.name === c.query.vhost) ?? reachable(c)[0])?.name ?? '/';

/** The virtual host of something new, unless it goes without saying. @param {Context} c @returns {Field[]} */
export const vhostField = (c) =>
	c.vhosts.length > 1 || (c.query.vhost ?? '/') !== usualVHost(c)
		? [{ name: 'vhost', label: t('Virtual host'), kind: 'choice', selects: true, options: reachable(c).map((x) => [x.name, x.name]) }]
		: [];

/** The button of a form; the form itself is below, where it has room. @param {Context} c @param {Pick<Form, 'key' | 'open' | 'minor' | 'quiet' | 'danger'>} f */
export function opener(c, f) {
	const open = c.query.open === f.key;
	return h(
		'button',
		{
			key: `open ${f.key}`,
			type: 'button',
			class: f.quiet ? 'quiet' : open ? '' : f.danger ? 'danger' : f.minor ? '' : 'main',
			'aria-expanded': String(open),
			onclick: () => c.set({ open: open ? null : f.key }),
		},
		open ? t('Close') : f.open,
	);
}

/** The button in a row that opens its form. @param {Context} c @param {string} key */
export const editButton = (c, key) => opener(c, { key, open: t('Edit'), quiet: true });

/** @param {Form} f @param {State} now @returns {Obj} */
const presentOf = (f, now) => ({ ...(typeof f.values === 'function' ? f.values(now.edits) : f.values), scope: now.scope ?? f.scope });

/** @param {Context} c @param {Form} f @returns {Child} */
export function form(c, f) {
	if (!f.always && c.query.open !== f.key) {
		const good = c.forms[f.key]?.good;
		return good ? h('p.came.good', { key: f.key, role: 'status' }, good) : null;
	}

	const now = stateOf(c, f);
	const values = merge(now, presentOf(f, now));
	const consent = f.preview && consentTo(c, f, now, values);
	const isPreviewed = !consent || (consent.found && f.isWorthwhile?.(consent.found) !== false);
	const ready = isPreviewed && !now.busy && !c.loading;

	const close = () => c.set({ open: null });
	const onsubmit = (/** @type {Event} */ e) => {
		e.preventDefault();
		if (ready) submit(c, f, now, values);
	};
	const onkeydown = (/** @type {KeyboardEvent} */ e) => {
		if (e.key === 'Escape' && !f.always) close();
	};
	const checkAgain = () => {
		delete now.consent;
		c.redraw();
	};
	const shown = f.fields.filter((x) => !x.when || x.when(values));
	const first = !f.always && shown.find((x) => !x.fixed);

	return h(
		'form.form',
		{ key: f.key, 'data-form': f.key, onsubmit, onkeydown },
		h('div.fields', null, shown.map((x) => field(x, values[x.name], (value) => put(c, f, now, x, value), x === first))),
		f.beside?.(values),
		consent && [outdatedNotice(c, consent), showPreview(consent, (found) => f.effects?.(found, consent, values))],
		h(
			'div.buttons',
			null,
			h(f.danger ? 'button.danger' : 'button.main', { disabled: !ready }, f.submit ?? f.open),
			consent?.bad && h('button', { type: 'button', onclick: checkAgain }, t('Check again')),
			!f.always && h('button', { type: 'button', onclick: close }, t('Cancel')),
			now.bad && h('span.bad', { role: 'alert' }, now.bad),
			f.always && now.good && h('span.good', { role: 'status' }, now.good),
		),
	);
}

/** Discards the draft of the form that was open. What came of a form stays until another opens. @param {Context} c @param {string | undefined} next */
export function switchForm(c, next) {
	if (c.forms[c.query.open]?.edits) delete c.forms[c.query.open];
	if (next) for (const state of Object.values(c.forms)) state.good = '';
}

/** @param {Context} c @param {Form} f @returns {State} */
function stateOf(c, f) {
	if (!c.forms[f.key]?.edits) c.forms[f.key] = { edits: {}, base: {}, vhost: c.query.vhost, hasObject: Boolean(f.reread) };
	const now = c.forms[f.key];
	markDrawn(now);
	if (!c.loading) now.scope ??= f.scope;

	if (now.vhost !== c.query.vhost) {
		now.vhost = c.query.vhost;
		delete now.edits.vhost;
		if (f.fields.some((x) => x.selects)) acknowledge(now, presentOf(f, now));
	}
	return now;
}

/** @param {Context} c @param {Form} f @param {State} now @param {Field} x @param {unknown} value */
function put(c, f, now, x, value) {
	edit(now, presentOf(f, now), x.name, value);
	if (x.selects) acknowledge(now, presentOf(f, now));
	if (x.kind === 'file') Object.assign(now, { bad: '', consent: undefined }); // its content may be new under the same name
	now.good = '';
	c.redraw();
}

/** @param {Obj} file */
const fileText = ({ name, size, lastModified }) => `${name} ${size} ${lastModified}`;

/** @param {Obj} values */
const textOf = (values) => stringify(Object.entries(values).sort().map(([name, v]) => [name, v instanceof Blob ? fileText(v) : v]));

/** Each change of the values discards the preview, so that only a previewed change can be submitted. @param {Context} c @param {Form} f @param {State} now @param {Obj} values */
function consentTo(c, f, now, values) {
	const of = textOf(values);
	if (now.consent && (now.consent.of === of || now.busy)) return now.consent;

	/** @type {NonNullable<State['consent']>} */
	const consent = { of, isOutdated: now.isOutdated };
	Object.assign(now, { consent, isOutdated: false });
	setTimeout(() => now.consent === consent && loadPreview(c, consent, async () => f.preview?.(values) ?? null), restMs);
	return consent;
}

/** @param {Context} c @param {Form} f @param {State} now @param {Obj} shown */
async function submit(c, f, now, shown) {
	Object.assign(now, { busy: true, bad: '', good: '', mayBeSaved: false });
	c.redraw();

	try {
		const present = await f.reread?.(shown);
		const values = present ? rebase(f, now, { ...present.values, scope: shown.scope }) : shown;
		const submission = { values: {}, condition: {}, ...present, consent: now.consent ?? {} };
		now.mayBeSaved = true;
		const good = (await f.run(values, submission)) || (f.silent ? '' : t('Done'));

		await c.reload(); // so that the form cannot open again with the values from before
		if (f.always) Object.assign(now, { good }, f.reread && { edits: {}, base: {} });
		else c.forms[f.key] = { good };
		if (here().query.open === f.key) c.set({ open: null }, true);
	} catch (error) {
		Object.assign(now, isOutdated(error) ? { isOutdated: true, mayBeSaved: false } : { bad: why(error) });
		if (f.reread || now.isOutdated || isOvertaken(error)) await c.reload();
		if (now.isOutdated) delete now.scope;
	}

	Object.assign(now, { busy: false, consent: undefined });
	c.redraw();
}

/** Applies the edits to the present object. It throws once if that would overwrite another change unseen. @param {Form} f @param {State} now @param {Obj} present */
function rebase(f, now, present) {
	const values = merge(now, present);
	const [contested, wasReplaced] = [conflicts(now, present), isReplaced(now, present)];
	acknowledge(now, present);

	if (wasReplaced) throw new Error(t('Nothing was saved: somebody has added, replaced or deleted this meanwhile. Check the form, and save again.'));
	if (contested.length) {
		const what = contested.map(([name, value]) => `${f.fields.find((x) => x.name === name)?.label ?? name}: ${value === undefined ? t('not set') : `“${value}”`}`);
		throw new Error(t('Nothing was saved: somebody has changed this meanwhile ({what}). Save again to overwrite that.', { what: what.join(t('; ')) }));
	}
	if (now.consent && now.consent.of !== textOf(values)) throw new Error(t('Nothing was saved: somebody has changed this meanwhile. Check the new preview.'));
	return values;
}
