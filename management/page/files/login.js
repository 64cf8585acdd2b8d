// The login.

import { h } from './dom.js';
import { consult, Refusal } from './api.js';
import { focus } from './action.js';
import { adviceText, findingText, headline } from './health.js';
import { why } from './refusal.js';
import { language, speak, t } from './texts.js';

/** @typedef {import('./dom.js').Child} Child */

export const logo = () =>
	h('svg.logo', { viewBox: '0 0 32 32', 'aria-hidden': 'true' }, h('path', { d: 'M7 23V16a4.5 4.5 0 0 1 9 0v7m0-7a4.5 4.5 0 0 1 9 0v7M11.5 8v3M20.5 8v3' }));

/** The reason for refusing a user who has authenticated. */
const untagged = () => t('This user has no tag for the web UI, such as management or administrator.');

let lastWords = '';

/** Why the last session has ended, or ''. */
export const farewell = () => lastWords;

/** Sets the text that the page shows once the session has ended. @param {string} text */
export function sayFarewell(text) {
	lastWords = text;
}

/** What became of a login at the provider, which has sent the browser back. */
export function outcome() {
	const word = new URLSearchParams(location.search).get('login');
	if (!word) return '';
	history.replaceState(null, '', location.pathname + location.hash);
	if (word === 'untagged') return untagged();
	if (word === 'refused') return t('The login was refused. See the node’s log for the reason.');
	if (word === 'again') return t('The login timed out. Try again.');
	return t('The identity provider is unreachable. See the node’s log for the reason.');
}

/** Goes to the page of the provider, and comes back to where it was. */
function leave() {
	location.assign(`api/warren/session/provider?from=${encodeURIComponent(`${location.origin}${location.pathname}${location.hash}`)}`);
}

/** The fields of a name and a password. @returns {Child} */
function fields() {
	return [
		h(
			'label',
			null,
			h('span', null, t('User')),
			h('input', {
				name: 'username',
				autocomplete: 'username',
				required: true,
				mounted: focus,
				autocapitalize: 'none',
				spellcheck: 'false',
			}),
		),
		h(
			'label',
			null,
			h('span', null, t('Password')),
			h('input', { name: 'password', type: 'password', autocomplete: 'current-password' }),
		),
	];
}

/**
 * Replaces the page while the node cannot check the session.
 * @param {unknown} error
 * @param {import('./health.js').Diagnosis | null} diagnosis
 */
export function unavailable(error, diagnosis) {
	const finding = diagnosis?.anonymous ? diagnosis.findings[0] : undefined;
	return h(
		'main.login.unavailable',
		{ key: 'unavailable' },
		h('h1', null, logo(), 'Warren'),
		h('p.bad', { role: 'alert' }, h('b', null, finding ? headline(diagnosis) : why(error))),
		finding && [h('p', null, adviceText(finding)), finding.command && h('code', null, finding.command)],
		finding && diagnosis?.findings.slice(1).map((f) => h('p', null, findingText(f))),
		lastWords && h('p.bad', null, lastWords),
		h('p.muted', null, t('This page retries every few seconds.')),
	);
}

/**
 * The login form.
 * @param {{ways: {provider?: boolean, password?: boolean}, bad?: string, busy?: boolean}} kept what stays between drawings
 * @param {() => void} redraw
 * @param {() => void} then
 * @returns {Child}
 */
export function login(kept, redraw, then) {
	document.title = 'Warren';
	const submit = async (/** @type {Event} */ e) => {
		e.preventDefault();
		const data = new FormData(/** @type {HTMLFormElement} */ (e.target));
		Object.assign(kept, { busy: true, bad: '' });
		redraw();
		try {
			await consult('warren/session', { username: data.get('username'), password: data.get('password') });
			then();
		} catch (error) {
			const known = error instanceof Refusal && error.status === 401;
			kept.bad = !known
				? why(error)
				: error.message === 'Not management user'
					? untagged()
					: t(
							'Wrong user name or password. The user guest can only log in from localhost.',
						);
		}
		kept.busy = false;
		redraw();
	};
	return h(
		'form.login',
		{ onsubmit: submit, key: 'login' },
		h('h1', null, logo(), 'Warren'),
		kept.ways.password && fields(),
		kept.bad && h('p.bad', { role: 'alert' }, kept.bad),
		kept.ways.password && h('button.main', { disabled: kept.busy }, t('Log in')),
		kept.ways.provider && h(kept.ways.password ? 'button' : 'button.main', { type: 'button', onclick: leave }, t('Log in with single sign-on')),
		h(
			'button.quiet',
			{
				type: 'button',
				lang: language() === 'zh' ? 'en' : 'zh-Hans',
				onclick: () => speak(language() === 'zh' ? 'en' : 'zh').then(redraw),
			},
			language() === 'zh' ? 'English' : '中文',
		),
	);
}
