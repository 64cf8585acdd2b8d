// What a user agrees to in a question or a form: a preview, which binds the request.

import { h } from './dom.js';
import { why } from './refusal.js';
import { t } from './texts.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

/**
 * The state of one preview. It never applies to another change.
 * @typedef {object} Consent
 * @property {Obj | null} [found] the preview, or null if there is nothing to preview yet; undefined while it loads
 * @property {string} [bad] why there is none
 * @property {boolean} [isOutdated] the node has refused the one before
 * @property {boolean} [isUnbound] the user agrees to more than it shows
 * @property {boolean} [permanent] see disposal.js
 * @property {{ms?: number, failed?: boolean}} [retention]
 */

/** @param {Context} c @param {Consent} consent @param {() => Promise<Obj | null>} read */
export async function loadPreview(c, consent, read) {
	try {
		consent.found = await read();
	} catch (e) {
		consent.bad = why(e);
	}
	c.redraw();
}

/** @param {Consent} consent @param {(found: Obj) => Child} effects @returns {Child} */
export function showPreview({ found, bad }, effects) {
	if (found === null) return null;
	const pending = h('p.muted', null, t('Checking what would happen…'));
	return h('div.preview', { key: 'preview', role: 'status' }, bad ? h('p.bad', null, bad) : found ? effects(found) : pending);
}

/** A queue that keeps growing outdates every preview, so the user can waive the bound. @param {Context} c @param {Consent} consent */
export function outdatedNotice(c, consent) {
	const choose = (/** @type {any} */ e) => {
		consent.isUnbound = e.target.checked;
		c.redraw();
	};
	return (
		consent.isOutdated &&
		h(
			'span.disposal.outdated-preview',
			{ key: 'outdated' },
			h('b.bad', { role: 'alert' }, t('Nothing was done, because it would now do more than was shown. Check it again.')),
			h('label', null, h('input', { type: 'checkbox', name: 'unbound', checked: Boolean(consent.isUnbound), onchange: choose }), t('Go ahead even if more messages arrive')),
		)
	);
}

/** Closes the open questions and errors, and lets the open forms take their scope anew. The user has selected other objects. @param {Context} c */
export function withdrawQuestions(c) {
	for (const [key, act] of Object.entries(c.acts)) if (['ask', 'failed'].includes(act.stage)) delete c.acts[key];
	for (const state of Object.values(c.forms)) delete state.scope;
}
