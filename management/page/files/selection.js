// The selected rows of a list, and what came of an action on them. A row that is not visible is not selected.

import { h } from './dom.js';
import { withdrawQuestions } from './consent.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {{name: string, text: string, kind: 'good' | 'muted' | 'bad'}} Outcome of one object */

/** @param {Context} c @param {string[]} keys @param {boolean} on */
export function pick(c, keys, on) {
	for (const key of keys) {
		if (on) c.picked.add(key);
		else c.picked.delete(key);
	}
	withdrawQuestions(c);
	c.redraw();
}

/** @param {Context} c @param {string[]} keys of the rows on the screen */
export function keepVisible(c, keys) {
	for (const key of c.picked) if (!keys.includes(key)) c.picked.delete(key);
}

/** Lists the objects by their outcome, the failures first. @param {Context} c */
export function report(c) {
	/** @type {Outcome[] | undefined} */
	const all = c.state.outcomes;
	if (!all) return null;

	const dismiss = () => {
		delete c.state.outcomes;
		c.redraw();
	};
	const sorted = all.toSorted((a, b) => a.kind.localeCompare(b.kind));
	const lines = [...Map.groupBy(sorted, (x) => x.text)].map(([text, same]) =>
		h('li', null, h('b', { class: same[0].kind }, text), ' ', same.map((x) => x.name).join(t(', '))),
	);
	return h(
		'div.card.report',
		{ key: 'report', role: sorted[0].kind === 'bad' ? 'alert' : 'status' },
		h('ul.plain', null, lines),
		h('button.quiet', { type: 'button', onclick: dismiss }, t('Dismiss')),
	);
}
