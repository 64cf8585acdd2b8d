// Accepted findings in the overview: the form that accepts one, and the list of acceptances.

import { h } from './dom.js';
import { ask, at, get } from './api.js';
import { action } from './action.js';
import { editButton, form } from './form.js';
import { zone, zonedMoment, zoneName } from './format.js';
import { findingText } from './health.js';
import { small } from './rows.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./health.js').Finding} Finding */

/** @param {Context} c @param {string} method @param {string} path @param {Obj} [body] */
async function change(c, method, path, body) {
	const result = await ask(method, path, body);
	c.state.eventsAt = 0; // acceptances decide which events are incidents, so refreshEvents must not wait
	return result;
}

/** @param {Context} c @param {Obj} request */
async function accept(c, request) {
	const a = await change(c, 'POST', 'warren/acceptances', { ...request, zone: zoneName() });
	return t('Accepted {term}.', { term: term(a) });
}

/** @returns {import('./fields.js').Field} */
const untilField = () => ({
	name: 'until',
	label: t('Duration'),
	needed: true,
	help: `${t('For example 90min, 1w, tomorrow 09:00 or forever.')} ${t('Times are in {zone}.', { zone: zone() })}`,
});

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
		values: { until: '1w' },
		fields: [
			untilField(),
			{ name: 'pattern', label: t('Pattern'), when: () => Boolean(f.object), help: t('A regular expression for names. Leave empty for this object only.') },
			{ name: 'note', label: t('Note') },
		],
		beside: () => h('p', null, findingText(f)),
		run: ({ until, pattern, note }) => {
			const target = pattern ? { pattern, matching: f.object } : { object: f.error_id ?? f.object };
			return accept(c, { kind: f.kind, vhost: f.vhost, ...target, until, note });
		},
	});
}

/** @param {Obj | undefined} a */
const valuesOf = (a) => ({ instance: Boolean(a), until: a?.until ? new Date(a.until).toISOString().replace('.000', '') : 'forever', note: a?.note });

/** @param {Context} c @param {Obj} a @returns {import('./form.js').Form} */
const editForm = (c, a) => ({
	key: `edit-acceptance ${a.id}`,
	open: t('Accept finding'),
	values: valuesOf(a),
	fields: [untilField(), { name: 'note', label: t('Note') }],
	reread: async () => ({ values: valuesOf((await get('warren/acceptances')).find((/** @type {Obj} */ x) => x.id === a.id)), condition: {} }),
	run: ({ until, note }) => accept(c, { kind: a.kind, vhost: a.vhost, object: a.object, pattern: a.pattern, until, note }),
});

/** @param {Obj} a */
const term = (a) => (a.until ? t('until {time}', { time: zonedMoment(a.until) }) : t('for good'));

/** Not every user may know who has accepted a finding. @param {Finding} f */
export const acceptedBy = ({ acceptance: a }) => (a ? t('Accepted by {user} {term}', { user: a.user, term: term(a) }) : t('Accepted'));

/** Also lists the acceptances that match no finding now. @param {Context} c @param {Obj[] | null | undefined} all */
export function acceptanceSection(c, all) {
	if (!all?.length) return null;

	/** @param {Obj} a */
	const withdrawal = (a) => action(c, { key: `withdraw ${a.id}`, label: t('Withdraw'), quiet: true, run: () => change(c, 'DELETE', at`warren/acceptances/${a.id}`) });
	const rows = all.map((a) => [
		h('code', null, a.kind),
		a.vhost ?? t('All'),
		a.pattern ? h('code', null, a.pattern) : a.object,
		a.user,
		term(a),
		a.note,
		a.may_withdraw && h('span.buttons', null, editButton(c, `edit-acceptance ${a.id}`), withdrawal(a)),
	]);
	const heads = [t('Finding'), t('Virtual host'), t('Name or pattern'), t('User'), t('Duration'), t('Note'), ''];
	return h('section.acceptances', { key: 'acceptances' }, h('h2', null, t('Acceptances')), small(heads, rows), all.map((a) => form(c, editForm(c, a))));
}
