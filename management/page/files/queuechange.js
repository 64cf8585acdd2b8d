// The form that changes a queue's declaration, and the former declarations that the queue still accepts.

import { h } from './dom.js';
import { ask, at, consult, maybe, readForChange } from './api.js';
import { action } from './action.js';
import { fixedReason, queueArguments, valueOf } from './arguments.js';
import { disposalChoice, dispose } from './disposal.js';
import { differingKeys } from './draft.js';
import { argumentsOf, rowsOf } from './fields.js';
import { form, opener } from './form.js';
import { duration, exact, moment } from './format.js';
import { stringify } from './json.js';
import { small } from './rows.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

const finishKey = 'finish change';

/** Whether the user may configure the queue. The node cannot tell for an external user, who therefore gets the form. @param {Obj} q */
export async function mayConfigure(q) {
	const access = await maybe('warren/access', { vhost: q.vhost, name: q.name });
	return !access || access.rights.some((/** @type {Obj} */ r) => r.does === 'configure' && r.granted);
}

/** @param {Context} c @param {Obj} q @param {boolean} permitted */
export function changeForm(c, q, permitted) {
	/** @param {import('./dom.js').Child} beside */
	const head = (beside) => h('div.heads', null, h('h2', null, t('Present settings')), beside);
	if (q.exclusive) return head(h('p.muted', null, t('An exclusive queue cannot be changed.')));
	if (!permitted) return head(h('p.muted', null, t('Changing this queue requires the permission to configure it.')));

	const f = describeForm(c, q);
	return [head(opener(c, f)), form(c, f)];
}

/** @param {Context} c @param {Obj} q @returns {import('./form.js').Form} */
function describeForm(c, q) {
	return {
		key: 'change',
		open: t('Change queue'),
		submit: t('Apply change'),
		minor: true,
		values: valuesOf(q),
		fields: [
			{
				name: 'arguments',
				label: t('Arguments'),
				kind: 'arguments',
				removable: true,
				known: queueArguments().filter(([name]) => !fixedReason(name)),
				help: t('Messages, bindings and consumers stay. Clients can use the present declaration until you finish the change.'),
			},
			{
				name: 'durable',
				label: t('Make durable'),
				kind: 'check',
				when: () => !q.durable,
				help: t('The queue is then replicated and survives restarts. It cannot become transient again.'),
			},
		],
		beside: () => fixedArguments(q),
		reread: async () => {
			const present = await readForChange(at`queues/${q.vhost}/${q.name}?disable_stats=true`);
			return { ...present, values: valuesOf(present.value) };
		},
		preview: async (v) => {
			const change = changeOf(v);
			const isEmpty = !change.durable && !change.unset.length && !Object.keys(change.set).length;
			return isEmpty ? { changes: [] } : consult(changePath(q), { ...change, dry_run: true });
		},
		effects: (found, consent) => effects(c, found, consent),
		isWorthwhile: (found) => found.changes.length > 0,
		run: async (v, { consent, condition }) => {
			const shown = consent.found?.uncounted ? undefined : consent.found?.removed;
			await dispose(c, null, consent, (send) => send('POST', changePath(q), changeOf(v), { shown, condition }));
			return t('The queue was changed.');
		},
	};
}

/** @param {Obj} q */
const changePath = (q) => at`warren/queues/${q.vhost}/${q.name}/change`;

/** @param {Obj} q */
function valuesOf(q) {
	const rows = rowsOf(q.arguments).filter((row) => !fixedReason(row.key));
	return { before: rows, arguments: rows };
}

/** The request has only the arguments that the user has edited. @param {Obj} v the values of the form */
function changeOf(v) {
	const [edited, after] = [differingKeys(v.before, v.arguments), argumentsOf(v.arguments, queueArguments())];
	return {
		set: Object.fromEntries(edited.filter((key) => key in after).map((key) => [key, after[key]])),
		unset: edited.filter((key) => !(key in after)),
		durable: Boolean(v.durable),
	};
}

/** @param {Obj} q */
function fixedArguments(q) {
	const names = queueArguments().map(([name]) => name).filter(fixedReason);
	/** @param {string} name */
	const item = (name) => h('li', null, h('b', null, setting(name, q.arguments?.[name])), h('br'), t('Fixed, because {reason}.', { reason: fixedReason(name) }));
	return h('details.more.queue-fixed', { key: 'fixed' }, h('summary', null, t('Arguments that cannot change')), h('ul.plain', null, names.map(item)));
}

/** @param {string} name @param {unknown} value */
const shown = (name, value) => (value === null || value === undefined ? t('not set') : valueOf(name, value));

/** @param {string} name @param {unknown} value */
const setting = (name, value) => `${name}: ${shown(name, value)}`;

/** @param {Context} c @param {Obj} found @param {import('./consent.js').Consent} choice */
function effects(c, found, choice) {
	if (!found.changes.length) return h('p.muted', null, t('Nothing would change.'));

	const rows = found.changes.map((/** @type {Obj} */ x) => [x.name, shown(x.name, x.old), shown(x.name, x.new)]);
	return [
		small([t('Setting'), t('Before'), t('After')], rows),
		removed(c, found, choice),
		found.notes?.length > 0 && h('ul.plain.warn', null, found.notes.map((/** @type {string} */ note) => h('li', null, note))),
	];
}

/** @param {Context} c @param {Obj} found @param {import('./consent.js').Consent} choice */
function removed(c, found, choice) {
	if (found.uncounted) return h('b.bad', null, t('It is unknown how many messages would be removed, because the queue’s leader did not respond.'));
	if (!found.removed) return h('p', null, t('None of the present messages would be removed.'));

	const v = { n: exact(found.removed) };
	if (found.removed_to === 'dead_letter_exchange') return h('b.bad', null, t('{n} {n|message|messages} would be dead-lettered.', v));

	const keeping = found.removed_to === 'trash' ? { ofChange: true } : { never: t('The trash does not keep them.') };
	return [h('b.bad', null, t('{n} {n|message|messages} would be dropped.', v)), disposalChoice(c, keeping, choice)];
}

/** @param {Context} c @param {Obj} q @param {boolean} permitted */
export function formerDeclarations(c, q, permitted) {
	/** @type {Obj[]} */
	const all = q.former_declarations ?? [];
	const finish = action(c, {
		key: finishKey,
		label: t('Finish change'),
		confirm: t('A client that uses a former declaration then fails with 406 PRECONDITION_FAILED.'),
		run: async () => {
			await ask('POST', at`warren/queues/${q.vhost}/${q.name}/finish-change`);
			return t('Only the present declaration is accepted now.');
		},
	});
	if (!all.length) return c.acts[finishKey]?.stage === 'done' && finish;

	return h(
		'section.queue-former',
		{ key: 'former' },
		h('h2', null, t('Former declarations')),
		h('p.words', null, t('Clients can still declare the queue in these ways, which does not change it. Finish the change when none does.')),
		small(
			[t('Declaration'), t('Replaced'), t('Last used')],
			all.map((former) => [declaration(q, former), moment(former.replaced_at), lastUse(former)]),
		),
		permitted && h('div.buttons', null, finish),
	);
}

/** What differs from the present declaration is bold. @param {Obj} q @param {Obj} former */
function declaration(q, former) {
	const [was, is] = [former, q].map((d) => new Map([['durable', d.durable], ...Object.entries(d.arguments ?? {})]));
	/** @param {string} name */
	const item = (name) => {
		const differs = stringify(was.get(name)) !== stringify(is.get(name));
		return h('li', null, h(differs ? 'b' : 'span.muted', null, setting(name, was.get(name))));
	};
	return h('ul.plain', null, [...new Set([...was.keys(), ...is.keys()])].sort().map(item));
}

/** @param {Obj} former */
function lastUse({ last_used_at: ms }) {
	if (!ms) return h('span.muted', null, t('not since the change'));
	return h('span', { title: moment(ms) }, t('{time} ago', { time: duration(Date.now() - ms) }));
}
