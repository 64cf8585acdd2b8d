// The form that changes a queue's declaration, and the former declarations that the queue still accepts.

import { h } from './dom.js';
import { ask, at, maybe } from './api.js';
import { action, why } from './action.js';
import { fixedReason, queueArguments, valueOf } from './arguments.js';
import { disposalChoice, dispose } from './disposal.js';
import { argumentsOf, form, opener, rowsOf } from './form.js';
import { duration, exact, moment, plain } from './format.js';
import { stringify } from './json.js';
import { small } from './table.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./form.js').Argument} Argument */
/** @typedef {import('./disposal.js').Choice & {of: string, found?: Obj, bad?: string}} Preview */

const formKey = 'change';
const finishKey = 'finish change';

/** How long typing rests before the dry run. */
const restMs = 300;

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

	// The form opens with the declaration of that moment.
	const now = (c.forms[formKey] ??= { values: f.values });
	if (c.query.open === formKey) {
		now.good = '';
	} else {
		Object.assign(now, { values: f.values, bad: '' });
		c.state.change = null;
	}
	return [head(opener(c, f)), form(c, f)];
}

/** @param {Context} c @param {Obj} q @returns {import('./form.js').Form} */
function describeForm(c, q) {
	return {
		key: formKey,
		open: t('Change queue'),
		submit: t('Apply change'),
		minor: true,
		values: { before: editableRows(q), arguments: editableRows(q) },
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
		beside: (v) => [fixedArguments(q), preview(c, q, v)],
		ready: () => c.state.change?.found?.changes.length > 0,
		run: async (v) => {
			await dispose(c, null, c.state.change, (send) => send('POST', changePath(q), changeOf(v)));
			return t('The queue was changed.');
		},
	};
}

/** @param {Obj} q */
const changePath = (q) => at`warren/queues/${q.vhost}/${q.name}/change`;

/** A table or a null has no type in the form, and is shown as JSON. @param {Obj} q @returns {Argument[]} */
const editableRows = (q) =>
	rowsOf(q.arguments)
		.filter((row) => !fixedReason(row.key))
		.map((row) => (row.kind === 'object' ? { ...row, kind: 'string', value: plain(q.arguments[row.key]) } : row));

/**
 * The request has only the rows that the user has edited. The others keep their AMQP types, and
 * any value that another operator has given them meanwhile.
 * @param {Obj} v the values of the form
 */
function changeOf(v) {
	/** @type {Argument[][]} */
	const [before, after] = [v.before, v.arguments];
	const isEdited = (/** @type {Argument} */ row) => !before.some((old) => stringify(old) === stringify(row));

	const twice = after.find((row, i) => row.key && after.slice(0, i).some((other) => other.key === row.key));
	if (twice) throw new Error(t('{key} is listed twice.', { key: twice.key }));

	return {
		set: argumentsOf(after.filter(isEdited)),
		unset: before.map((row) => row.key).filter((key) => !after.some((row) => row.key === key)),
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

/** Shows the dry run of the form's values. Each edit discards it, so that only a previewed change can be applied. @param {Context} c @param {Obj} q @param {Obj} v */
function preview(c, q, v) {
	const of = stringify([v.arguments, v.durable]);
	if (c.state.change?.of !== of) c.state.change = startDryRun(c, q, v, of);

	/** @type {Preview} */
	const now = c.state.change;
	const pending = h('p.muted', null, t('Checking the change…'));
	return h('div.preview', { key: 'preview', role: 'status' }, now.bad ? h('p.bad', null, now.bad) : now.found ? effects(c, now.found, now) : pending);
}

/** @param {Context} c @param {Obj} q @param {Obj} v @param {string} of @returns {Preview} */
function startDryRun(c, q, v, of) {
	/** @type {Preview} */
	const mine = { of };
	setTimeout(async () => {
		if (c.state.change !== mine) return; // typing has gone on

		try {
			const change = changeOf(v);
			const isEmpty = !change.durable && !change.unset.length && !Object.keys(change.set).length;
			mine.found = isEmpty ? { changes: [] } : await ask('POST', changePath(q), { ...change, dry_run: true });
		} catch (e) {
			mine.bad = why(e);
		}
		c.redraw();
	}, restMs);
	return mine;
}

/** @param {Context} c @param {Obj} found @param {Preview} choice */
function effects(c, found, choice) {
	if (!found.changes.length) return h('p.muted', null, t('Nothing would change.'));

	const rows = found.changes.map((/** @type {Obj} */ x) => [x.name, shown(x.name, x.old), shown(x.name, x.new)]);
	return [
		small([t('Setting'), t('Before'), t('After')], rows),
		removed(c, found, choice),
		found.notes?.length > 0 && h('ul.plain.warn', null, found.notes.map((/** @type {string} */ note) => h('li', null, note))),
	];
}

/** @param {Context} c @param {Obj} found @param {Preview} choice */
function removed(c, found, choice) {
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
