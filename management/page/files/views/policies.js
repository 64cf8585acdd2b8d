// Policies: settings for all queues and exchanges whose names match.

import { h } from '../dom.js';
import { at, get } from '../api.js';
import { policyKeys, valueOf } from '../arguments.js';
import { dispose, removal } from '../disposal.js';
import { argumentsOf, form, opener, rowsOf, usualVHost, vhostField } from '../form.js';
import { keepingOfDrops, preview, previewDeletion } from '../preview.js';
import { administered, administers } from '../role.js';
import { small } from '../table.js';
import { t } from '../texts.js';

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
	const make = policyForm({ ...c, vhosts: own }, false);
	const limit = policyForm(c, true);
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
		h('div.heads', null, h('h2', null, t('Operator policies')), c.may('administrator') && opener(c, limit)),
		h('p.words', null, t('Upper limits that policies and queue arguments cannot exceed.')),
		form(c, limit),
		rows(c, operators, true),
	];
}

/** @param {Context} c @param {Obj[]} all @param {boolean} operator */
function rows(c, all, operator) {
	const kind = operator ? 'operator-policies' : 'policies';
	const deletionKey = (/** @type {Obj} */ p) => `delete ${kind} ${p.vhost} ${p.name}`;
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
				h(
					'span.buttons',
					null,
					h(
						'button.quiet',
						{
							type: 'button',
							onclick: () => {
								const key = operator ? 'operator-policy' : 'policy';
								c.forms[key] = {
									values: {
										name: p.name,
										vhost: p.vhost,
										pattern: p.pattern,
										'apply-to': p['apply-to'],
										priority: String(p.priority),
										definition: rowsOf(p.definition),
									},
								};
								c.set({ open: key });
								scrollTo({ top: 0, behavior: 'smooth' });
							},
						},
						t('Edit'),
					),
					removal(c, keepingOfDrops(c.acts[deletionKey(p)]?.preview?.found), {
						key: deletionKey(p),
						label: t('Delete'),
						quiet: true,
						loses: [
							t('Matching queues and exchanges will lose this policy’s settings.'),
							' ',
							previewDeletion(c, deletionKey(p), p, operator),
						],
						run: async (send) => {
							await send('DELETE', at`${kind}/${p.vhost}/${p.name}`);
						},
					}),
				),
		]),
		operator ? t('There are no operator policies.') : t('There are no policies.'),
	);
}

/** @returns {Record<string, string>} */
const targets = () => ({
	all: t('queues and exchanges'),
	queues: t('queues'),
	exchanges: t('exchanges'),
	classic_queues: t('classic queues'),
	quorum_queues: t('quorum queues'),
	streams: t('streams'),
});

/** @param {Context} c @param {boolean} operator @returns {import('../form.js').Form} */
function policyForm(c, operator) {
	return {
		key: operator ? 'operator-policy' : 'policy',
		open: operator ? t('Add operator policy') : t('Add policy'),
		submit: t('Save policy'),
		values: {
			vhost: usualVHost(c),
			'apply-to': operator ? 'queues' : 'all',
			priority: '0',
			definition: [],
		},
		fields: [
			{ name: 'name', label: t('Name'), needed: true },
			...vhostField(c),
			{
				name: 'pattern',
				label: t('Pattern'),
				needed: true,
				help: t('A regular expression. For example, ^orders\\. matches names that start with “orders.”'),
			},
			{
				name: 'apply-to',
				label: t('Apply to'),
				kind: 'choice',
				options: Object.entries(targets()).filter(
					([to]) => !operator || (to !== 'all' && to !== 'exchanges'),
				),
			},
			{ name: 'priority', label: t('Priority'), kind: 'number' },
			{ name: 'definition', label: t('Definition'), kind: 'arguments', known: policyKeys() },
		],
		beside: (v) => preview(c, v, operator),
		run: async (v) => {
			const path = at`${operator ? 'operator-policies' : 'policies'}/${v.vhost}/${v.name}`;
			const policy = {
				pattern: v.pattern,
				'apply-to': v['apply-to'],
				priority: Number(v.priority || 0),
				definition: argumentsOf(v.definition),
			};
			await dispose(c, null, c.state.preview, (send) => send('PUT', path, policy));
			c.state.preview = c.state.previewOf = null; // its counts are outdated
			return t('Saved {name}. It is in effect.', { name: v.name });
		},
	};
}
