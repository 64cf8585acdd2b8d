// Buttons for actions. A destructive one asks for confirmation. The outcome replaces the button.
//
// A question keeps the action as it was when it opened, so that later data cannot widen what the user has read.

import { h, visible } from './dom.js';
import { loadPreview, outdatedNotice, showPreview } from './consent.js';
import { markDrawn } from './orphans.js';
import { isOutdated, isOvertaken, why } from './refusal.js';
import { language, t } from './texts.js';

/** @typedef {import('./dom.js').Child} Child */
/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./consent.js').Consent} Consent */

/**
 * @typedef {object} Deed
 * @property {string} key names it in its view
 * @property {string} label a verb and its object
 * @property {Child} [loses] what it removes, or which restriction it lifts: it is asked first
 * @property {Child} [confirm] asked first, for an action that deletes nothing
 * @property {() => Promise<Obj>} [preview] the question waits for it
 * @property {(found: Obj) => Child} [effects] shows the preview
 * @property {(consent: Consent) => Child} [aside] follows the question
 * @property {string} [typed] what has to be typed first
 * @property {boolean} [quiet] looks like a link
 * @property {boolean} [isOutdated] an earlier attempt was; see Consent
 * @property {(consent: Consent) => Promise<string | void>} run says what came of it
 */

/** @typedef {Consent & {stage: 'ask', deed?: Deed, language?: string, typed?: string}} Question */

/** How long a good outcome stands there. */
const shownMs = 6000;

/** @param {Context} c @param {string} key @param {Obj | null} state */
function turn(c, key, state) {
	if (state) c.acts[key] = state;
	else delete c.acts[key];
	c.redraw();
}

/** @param {Context} c @param {Deed} d @returns {Child} */
export function action(c, d) {
	const now = c.acts[d.key] ?? { stage: 'idle' };
	markDrawn(now);
	if (now.stage === 'ask') return question(c, d, now);
	if (now.stage === 'done') return h('span.came.good', { key: `${d.key} done`, role: 'status' }, now.text);

	const onclick = () => (d.loses || d.confirm ? turn(c, d.key, { stage: 'ask', isOutdated: d.isOutdated }) : run(c, d, {}));
	const kind = `${d.loses ? 'danger' : ''} ${d.quiet ? 'quiet' : ''}`;
	const button = h('button', { class: kind, type: 'button', disabled: now.stage === 'busy' || c.loading, onclick }, d.label);
	return now.stage === 'failed'
		? h('span.came', { key: `${d.key} failed` }, h('span.bad', { role: 'alert' }, now.text), button)
		: h('span.does', { key: d.key }, button);
}

/** @param {Context} c @param {Deed} latest @param {Question} now */
function question(c, latest, now) {
	if (now.language !== language()) Object.assign(now, { language: language(), deed: undefined, found: undefined }); // its texts are in the deed
	if (!now.deed && latest.preview) loadPreview(c, now, latest.preview);
	const d = (now.deed ??= latest);

	const isTyped = !d.typed || visible(now.typed ?? '') === visible(d.typed);
	const ready = isTyped && !c.loading && (!d.preview || Boolean(now.found));
	const cancel = () => turn(c, d.key, null);
	const onsubmit = (/** @type {Event} */ e) => {
		e.preventDefault();
		if (ready) run(c, d, now);
	};
	const onkeydown = (/** @type {KeyboardEvent} */ e) => {
		if (e.key === 'Escape') cancel();
	};
	const oninput = (/** @type {any} */ e) => turn(c, d.key, Object.assign(now, { typed: e.target.value }));

	return h(
		'form.ask',
		{ key: d.key, class: !d.loses && 'calm', onsubmit, onkeydown },
		outdatedNotice(c, now),
		h('span', null, d.loses || d.confirm),
		d.effects && showPreview(now, d.effects),
		d.aside?.(now),
		d.typed && h('label', null, t('Type {name} to confirm', { name: d.typed }), h('input', { value: now.typed ?? '', autocomplete: 'off', mounted: focus, oninput })),
		h(
			'span.buttons',
			null,
			h(d.loses ? 'button.danger' : 'button.main', { disabled: !ready, mounted: d.typed || !ready ? undefined : focus }, d.label),
			h('button', { type: 'button', onclick: cancel }, t('Cancel')),
		),
	);
}

/** @param {Context} c @param {Deed} d @param {Consent} consent */
async function run(c, d, consent) {
	turn(c, d.key, { stage: 'busy' });
	const before = location.hash;
	try {
		const done = { stage: 'done', text: (await d.run(consent)) || t('Done') };
		turn(c, d.key, done);
		setTimeout(() => c.acts[d.key] === done && turn(c, d.key, null), shownMs);
		if (location.hash === before) await c.reload(); // or it led to another view
	} catch (e) {
		if (isOutdated(e) || isOvertaken(e)) await c.reload();
		turn(c, d.key, isOutdated(e) ? { stage: 'ask', isOutdated: true } : { stage: 'failed', text: why(e) });
	}
}

/** @param {HTMLElement} dom */
export function focus(dom) {
	dom.focus();
}
