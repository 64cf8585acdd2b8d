// Buttons for actions. A destructive one asks for confirmation. The outcome replaces the button.

import { h, visible } from './dom.js';
import { Refusal } from './api.js';
import { t } from './texts.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./app.js').Context} Context */

/**
 * @typedef {object} Deed
 * @property {string} key names it in its view
 * @property {string} label a verb and its object
 * @property {Child} [loses] what it removes: it is asked first
 * @property {Child} [confirm] asked first, for an action that deletes nothing
 * @property {Child} [aside] follows the question
 * @property {string} [typed] what has to be typed first
 * @property {boolean} [quiet] looks like a link
 * @property {() => Promise<string | void>} run says what came of it
 */

/** How long a good outcome stands there. */
const shownMs = 6000;

/** @param {Context} c @param {Deed} d @returns {Child} */
export function action(c, d) {
	/** @type {{stage: string, text?: string, typed?: string}} */
	const now = c.acts[d.key] ?? { stage: 'idle' };
	/** @param {{stage: string, text?: string, typed?: string} | null} to */
	const turn = (to) => {
		if (to) c.acts[d.key] = to;
		else delete c.acts[d.key];
		c.redraw();
	};
	const run = async () => {
		turn({ stage: 'busy' });
		const before = location.hash;
		try {
			const text = await d.run();
			const done = { stage: 'done', text: text || t('Done') };
			turn(done);
			setTimeout(() => c.acts[d.key] === done && turn(null), shownMs);
			if (location.hash === before) await c.reload(); // or it led to another view
		} catch (e) {
			turn({ stage: 'failed', text: why(e) });
		}
	};
	const kind = `${d.loses ? 'danger' : ''} ${d.quiet ? 'quiet' : ''}`;
	if (now.stage === 'ask') {
		const ready = !d.typed || visible(now.typed ?? '') === visible(d.typed);
		return h(
			'form.ask',
			{
				key: d.key,
				class: !d.loses && 'calm',
				onsubmit: (/** @type {Event} */ e) => {
					e.preventDefault();
					if (ready) run();
				},
				onkeydown: (/** @type {KeyboardEvent} */ e) => {
					if (e.key === 'Escape') turn(null);
				},
			},
			h('span', null, d.loses || d.confirm),
			d.aside,
			d.typed &&
				h(
					'label',
					null,
					t('Type {name} to confirm', { name: d.typed }),
					h('input', {
						value: now.typed ?? '',
						autocomplete: 'off',
						mounted: focus,
						oninput: (/** @type {any} */ e) => turn({ ...now, typed: e.target.value }),
					}),
				),
			h(
				'span.buttons',
				null,
				h(d.loses ? 'button.danger' : 'button.main', { disabled: !ready, mounted: d.typed ? undefined : focus }, d.label),
				h('button', { type: 'button', onclick: () => turn(null) }, t('Cancel')),
			),
		);
	}
	if (now.stage === 'done') return h('span.came.good', { key: `${d.key} done`, role: 'status' }, now.text);
	const button = h(
		'button',
		{ class: kind, type: 'button', disabled: now.stage === 'busy', onclick: () => (d.loses || d.confirm ? turn({ stage: 'ask' }) : run()) },
		d.label,
	);
	return now.stage === 'failed'
		? h('span.came', { key: `${d.key} failed` }, h('span.bad', { role: 'alert' }, now.text), button)
		: h('span.does', { key: d.key }, button);
}

/** @param {HTMLElement} dom */
export function focus(dom) {
	dom.focus();
}

/** What an error means. @param {unknown} e */
export function why(e) {
	if (!(e instanceof Refusal)) return e instanceof Error ? e.message : String(e);
	if (e.status === 401) return t('Access refused: {reason}', { reason: e.message });
	if (e.status === 404) return t('The object does not exist. It may have been deleted.');
	return e.message;
}
