// Accepted findings in the overview: the form that accepts one, and the list of acceptances.

import { h } from './dom.js';
import { ask, at } from './api.js';
import { action } from './action.js';
import { form } from './form.js';
import { moment } from './format.js';
import { findingText } from './health.js';
import { small } from './table.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./health.js').Finding} Finding */

/** @param {Context} c @param {string} method @param {string} path @param {Obj} [body] */
async function change(c, method, path, body) {
	await ask(method, path, body);
	c.state.eventsAt = 0; // acceptances decide which events are incidents, so refreshEvents must not wait
}

/** The button that opens the form, if the user can accept the finding. @param {Context} c @param {Finding} f */
export function acceptButton(c, f) {
	const onclick = () => {
		c.state.accepting = f; // the form keeps its finding while the diagnosis changes
		delete c.forms.accept;
		c.set({ open: 'accept' });
	};
	return f.accept_command && [' ', h('button', { type: 'button', onclick }, t('Accept…'))];
}

/** @param {Context} c */
export function acceptForm(c) {
	/** @type {Finding | undefined} */
	const f = c.state.accepting;
	if (!f) return null;

	return form(c, {
		key: 'accept',
		open: t('Accept finding'),
		silent: true,
		values: { until: '1w' },
		fields: [
			{ name: 'until', label: t('Duration'), needed: true, help: t('For example 90min, 1w or forever.') },
			{ name: 'pattern', label: t('Pattern'), when: () => Boolean(f.object), help: t('A regular expression for names. Leave empty for this object only.') },
			{ name: 'note', label: t('Note') },
		],
		beside: () => h('p', null, findingText(f)),
		run: async ({ until, pattern, note }) => {
			await change(c, 'POST', 'warren/acceptances', { kind: f.kind, vhost: f.vhost, ...(pattern ? { pattern } : { object: f.error_id ?? f.object }), until, note });
		},
	});
}

/** @param {Obj} a */
const term = (a) => (a.until ? t('until {time}', { time: moment(a.until) }) : t('for good'));

/** Not every user may know who has accepted a finding. @param {Finding} f */
export const acceptedBy = ({ acceptance: a }) => (a ? t('Accepted by {user} {term}', { user: a.user, term: term(a) }) : t('Accepted'));

/** Also lists the acceptances that match no finding now. @param {Context} c @param {Obj[] | null | undefined} all */
export function acceptanceSection(c, all) {
	if (!all?.length) return null;

	const rows = all.map((a) => [
		h('code', null, a.kind),
		a.vhost ?? t('All'),
		a.pattern ? h('code', null, a.pattern) : a.object,
		a.user,
		term(a),
		a.note,
		a.may_withdraw && action(c, { key: `withdraw ${a.id}`, label: t('Withdraw'), quiet: true, run: () => change(c, 'DELETE', at`warren/acceptances/${a.id}`) }),
	]);
	const heads = [t('Finding'), t('Virtual host'), t('Name or pattern'), t('User'), t('Duration'), t('Note'), t('Withdraw')];
	return h('section.acceptances', { key: 'acceptances' }, h('h2', null, t('Acceptances')), small(heads, rows));
}
