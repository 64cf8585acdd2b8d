// Policies: settings for all queues and exchanges whose names match.

import { h } from '../dom.js';
import { at, consult, get, readForChange } from '../api.js';
import { policyKeys, valueOf } from '../arguments.js';
import { dispose, removal } from '../disposal.js';
import { argumentsOf, rowsOf } from '../fields.js';
import { editButton, form, opener, usualVHost, vhostField } from '../form.js';
import { dropChoice, keepingOfDrops, policyChanges, removedBy, total } from '../preview.js';
import { administered, administers, hiddenObjects } from '../role.js';
import { small } from '../rows.js';
import { t } from '../texts.js';
import { ifUnchanged } from '../unchanged.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

export const title = () => t('Policies');

/** @param {Context} c */
export async function load(c) {
	const below = c.query.vhost ? at`/${c.query.vhost}` : '';
	const [users, operators] = await Promise.all([get(`policies${below}`), get(`operator-policies${below}`)]);
	return { users, operators };
}

/** @param {Context} c @param {{users: Obj[], operators: Obj[]}} data */
export function show(c, { users, operators }) {
	const own = c.may('policymaker') ? c.vhosts : administered(c);
	const make = policyForm(c, false, { ...c, vhosts: own });
	const limit = policyForm(c, true, c);
	return [
		h('div.heads', null, h('h1', null, t('Policies')), own.length > 0 && opener(c, make)),
		h(
			'p.words',
			null,
			t(
				'A policy applies its definition to the queues and exchanges whose names match its pattern. If several policies match, the one with the highest priority applies.',
			),
		),
		form(c, make),
		rows(c, users, false),
		users.map((p) => form(c, editForm(c, false, p))),
		h('div.heads', null, h('h2', null, t('Operator policies')), c.may('administrator') && opener(c, limit)),
		h('p.words', null, t('Upper limits that policies and queue arguments cannot exceed.')),
		form(c, limit),
		rows(c, operators, true),
		operators.map((p) => form(c, editForm(c, true, p))),
	];
}

/** @param {Context} c @param {Obj[]} all @param {boolean} operator */
function rows(c, all, operator) {
	return small(
		[t('Name'), t('Pattern'), t('Apply to'), t('Priority'), t('Definition'), ''],
		all.map((p) => [
			[p.name, c.vhosts.length > 1 && h('small', null, p.vhost)],
			h('code', null, p.pattern),
			targets()[p['apply-to']] ?? p['apply-to'],
			p.priority,
			h(
				'ul.plain',
				null,
				Object.entries(p.definition).map(([key, v]) => h('li', null, `${key}: ${valueOf(key, v)}`)),
			),
			(operator ? c.may('administrator') : c.may('policymaker') || administers(c, p.vhost)) &&
				h('span.buttons', null, editButton(c, `edit ${pathOf(p, operator)}`), deletion(c, p, operator)),
		]),
		hiddenObjects(c) ? t('There is nothing here that you may see.') : operator ? t('There are no operator policies.') : t('There are no policies.'),
	);
}

/** @param {Obj} p @param {boolean} operator */
const pathOf = (p, operator) => at`${operator ? 'operator-policies' : 'policies'}/${p.vhost}/${p.name}`;

/** A stricter policy may take the place of a deleted one, and remove messages. @param {Context} c @param {Obj} p @param {boolean} operator */
const deletion = (c, p, operator) =>
	removal(c, keepingOfDrops, {
		key: `delete ${pathOf(p, operator)}`,
		label: t('Delete'),
		quiet: true,
		loses: t('Matching queues and exchanges will lose this policy’s settings.'),
		preview: () => consult('warren/policies/preview', { vhost: p.vhost, name: p.name, operator, delete: true }),
		effects: total,
		run: async (send, found) => {
			const path = pathOf(p, operator);
			await send('DELETE', path, undefined, { shown: removedBy(found), condition: await ifUnchanged(path, p) });
		},
	});

/** @returns {Record<string, string>} */
const targets = () => ({
	all: t('queues and exchanges'),
	queues: t('queues'),
	exchanges: t('exchanges'),
	classic_queues: t('classic queues'),
	quorum_queues: t('quorum queues'),
	streams: t('streams'),
});

/** @param {Obj} v the values of a form */
const policyOf = (v) => ({ pattern: v.pattern, 'apply-to': v['apply-to'], priority: v.priority || 0, definition: argumentsOf(v.definition, policyKeys()) });

/** @param {Obj} p */
const valuesOf = (p) => ({ name: p.name, vhost: p.vhost, pattern: p.pattern, 'apply-to': p['apply-to'], priority: String(p.priority), definition: rowsOf(p.definition) });

/** To how many objects a previewed policy applies. @param {Obj} found */
function reach({ applies_to: n, outranked_by: rivals }) {
	const v = { n, names: rivals.join(t(', ')) };
	if (!rivals.length) return n ? t('It applies to {n} {n|queue or exchange|queues and exchanges}.', v) : t('It matches no existing queue or exchange.');
	return n ? t('It applies to {n} {n|queue or exchange|queues and exchanges}. On others, {names} outranks it.', v) : t('It applies to nothing, because {names} outranks it wherever it matches.', v);
}

/** @param {Context} c @param {boolean} operator @param {Context} offered has the virtual hosts that can be chosen @returns {import('../form.js').Form} */
const policyForm = (c, operator, offered) => ({
	key: operator ? 'operator-policy' : 'policy',
	open: operator ? t('Add operator policy') : t('Add policy'),
	submit: t('Save policy'),
	values: { vhost: usualVHost(offered), 'apply-to': operator ? 'queues' : 'all', priority: '0', definition: [] },
	fields: [
		{ name: 'name', label: t('Name'), needed: true },
		...vhostField(offered),
		{
			name: 'pattern',
			label: t('Pattern'),
			needed: true,
			help: t('A regular expression. For example, ^orders\\. matches names that start with “orders.”'),
		},
		{ name: 'apply-to', label: t('Apply to'), kind: 'choice', options: Object.entries(targets()).filter(([to]) => !operator || (to !== 'all' && to !== 'exchanges')) },
		{ name: 'priority', label: t('Priority') },
		{ name: 'definition', label: t('Definition'), kind: 'arguments', removable: true, known: policyKeys() },
	],
	preview: async (v) => {
		const isComplete = v.pattern !== undefined && v.definition.some((/** @type {Obj} */ row) => row.key);
		return isComplete ? consult('warren/policies/preview', { vhost: v.vhost, name: v.name || 'new', operator, ...policyOf(v) }) : null;
	},
	effects: (found, consent) => [policyChanges(found), (found.outranked_by.length > 0 || !found.applies_to) && h('p.warn', null, reach(found)), dropChoice(c, found, consent)],
	run: async (v, { consent, condition }) => {
		await dispose(c, null, consent, (send) => send('PUT', pathOf(v, operator), policyOf(v), { shown: removedBy(consent.found), condition }));
		return `${t('Saved {name}.', v)} ${reach(consent.found ?? {})}`;
	},
});

/** @param {Context} c @param {boolean} operator @param {Obj} p @returns {import('../form.js').Form} */
function editForm(c, operator, p) {
	const f = policyForm(c, operator, c);
	return {
		...f,
		key: `edit ${pathOf(p, operator)}`,
		values: valuesOf(p),
		fields: f.fields.map((x) => ({ ...x, fixed: x.name === 'name' || x.name === 'vhost', needed: false })),
		reread: async () => {
			const present = await readForChange(pathOf(p, operator));
			return { ...present, values: valuesOf(present.value) };
		},
	};
}
