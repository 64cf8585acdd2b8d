// A form or an action is drawn with its object. If the object goes, its error would go too, so it is shown above the view.

import { h } from './dom.js';
import { t } from './texts.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./app.js').Context} Context */

/** The states of the forms and actions in the present drawing. @type {Set<object>} */
const drawn = new Set();

/** @param {object} state of a form or an action */
export const markDrawn = (state) => drawn.add(state);

/** Draws a view, below the errors that it has no place for. @param {Context} c @param {() => Child} show @returns {Child} */
export function withOrphans(c, show) {
	drawn.clear();
	const view = show();
	return [!c.loading && [ofForm(c), ofActions(c)], view];
}

/** @param {Context} c */
function ofForm(c) {
	const state = c.forms[c.query.open];
	if (!state?.edits || state.busy || drawn.has(state)) return null;
	if (state.vhost !== c.query.vhost) return null; // the user has hidden it

	const text = state.hasObject && !state.mayBeSaved ? t('Nothing was saved: what the form would change does not exist any more.') : state.bad;
	return text && notice(c.query.open, text, () => c.set({ open: null }));
}

/** @param {Context} c */
function ofActions(c) {
	const dismiss = (/** @type {string} */ key) => {
		delete c.acts[key];
		c.redraw();
	};
	const orphans = Object.entries(c.acts).filter(([, act]) => act.stage === 'failed' && !drawn.has(act));
	return orphans.map(([key, act]) => notice(key, act.text, () => dismiss(key)));
}

/** @param {HTMLElement} dom */
const reveal = (dom) => dom.scrollIntoView({ block: 'center' });

/** @param {string} key @param {string} text @param {() => void} onclick */
const notice = (key, text, onclick) =>
	h('p.notice.bad.orphan', { key: `orphan ${key}`, role: 'alert', mounted: reveal }, text, ' ', h('button.quiet', { type: 'button', onclick }, t('Dismiss')));
