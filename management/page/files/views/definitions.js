// Export and import of definitions, and a pointer to backups.

import { h } from '../dom.js';
import { at, consult, downloadLink, get, withQuery } from '../api.js';
import { dispose } from '../disposal.js';
import { exact } from '../format.js';
import { form } from '../form.js';
import { sayFarewell } from '../login.js';
import { dropChoice, importChanges, removedBy } from '../preview.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

/** How many lines of each part of a plan are shown at first. */
const linesMax = 15;

export const title = () => t('Definitions');

export const load = () => get('parameters');

/** @param {Context} c @param {Obj[]} parameters */
export const show = (c, parameters) => [
	h('h1', null, t('Definitions')),
	h(
		'p.words',
		null,
		t('Definitions are users, virtual hosts, permissions, policies, queues, exchanges and bindings, in RabbitMQ’s JSON format.'),
	),
	h('section', { key: 'export' }, h('h2', null, t('Export')), exportCard(c, parameters)),
	h('section.definitions-import', { key: 'import' }, h('h2', null, t('Import')), form(c, importForm(c)), result(c)),
	h(
		'section',
		{ key: 'backups' },
		h('h2', null, t('Backups')),
		h(
			'div.card.definitions-card',
			null,
			h('p', null, t('Definitions contain no messages. A backup contains both, and is taken while the cluster runs:')),
			h('pre.body', null, 'warren ctl backup all.backup\nwarren restore all.backup'),
		),
	),
];

/** @param {Context} c @returns {[string, string][]} */
const vhostOptions = (c) => c.vhosts.map((x) => [x.name, x.name]);

/** @param {Obj} p a parameter */
const hasPassword = (p) => /\/\/[^"/@]*:[^"@]*@|password/i.test(JSON.stringify(p.value));

/** @param {Context} c @param {Obj[]} parameters */
function exportCard(c, parameters) {
	const vhost = c.query.export ?? '';
	const exposed = parameters.filter((p) => (!vhost || p.vhost === vhost) && hasPassword(p)).map((p) => p.name);
	const file = [c.cluster.cluster_name ?? 'warren', vhost.replace(/\W/g, '_'), new Date().toISOString().slice(0, 10)];
	const href = downloadLink(vhost ? at`definitions/${vhost}` : 'definitions', `${file.filter(Boolean).join('-')}.json`);
	return h(
		'div.card.definitions-card',
		null,
		h(
			'div.buttons',
			null,
			h(
				'select',
				{ 'aria-label': t('Virtual host'), value: vhost, onchange: (/** @type {any} */ e) => c.set({ export: e.target.value }, true) },
				[['', t('Whole cluster')], ...vhostOptions(c)].map(([value, label]) => h('option', { value, selected: value === vhost }, label)),
			),
			h('a.definitions-download', { href, download: '' }, t('Download definitions')),
		),
		exposed.length > 0 && h('p.bad', null, t('The file contains the passwords of these links in plain text: {names}. Keep it private.', { names: exposed.join(t(', ')) })),
		h('small', null, vhost ? t('The file contains no users or permissions.') : t('The file contains password hashes. Keep it private.')),
	);
}

const updateLabel = () => t('Also change the existing queues that differ from the file');

/** @param {Obj} plan */
const updateAdvice = (plan) => plan.needs_update && h('p', null, t('To change the skipped queues, import the file with “{option}”.', { option: updateLabel() }));

/** @param {Context} c @returns {import('../form.js').Form} */
const importForm = (c) => ({
	key: 'upload',
	open: t('Upload definitions'),
	always: true,
	silent: true,
	values: { vhost: '' },
	fields: [
		{ name: 'file', label: t('File'), kind: 'file', needed: true, help: t('The import creates and updates objects. Its policies can remove messages.') },
		{ name: 'vhost', label: t('Virtual host'), kind: 'choice', options: [['', t('As named in the file')], ...vhostOptions(c)] },
		{ name: 'update', label: updateLabel(), kind: 'check' },
	],
	preview: async (v) => (v.file ? consult(withQuery('warren/definitions/preview', { vhost: v.vhost, update: v.update }), asJSON(v.file)) : null),
	effects: (found, consent) => [planOf(found), importChanges(found), queueChanges(found), dropChoice(c, found, consent)],
	isWorthwhile: ({ plan }) => plan.create.length + plan.update.length > 0,
	run: async (v, { consent }) => {
		const plan = consent.found?.plan;
		const path = withQuery(v.vhost ? at`definitions/${v.vhost}` : 'definitions', { update: v.update, plan: plan.id });
		delete c.state.imported;
		await dispose(c, null, consent, (send) => send('POST', path, asJSON(v.file), { shown: removedBy(consent.found) }));

		c.state.imported = { name: v.file.name, plan };
		if (plan.ends_login) sayFarewell(t('The import has succeeded. It has changed your own user, and so ended your session.'));
	},
});

/** @param {File} file */
const asJSON = (file) => new Blob([file], { type: 'application/json' });

/** One part of a plan. The node words its lines, as for warren ctl. @param {string} heading @param {string[]} lines @param {string} [kind] */
const part = (heading, lines, kind) =>
	lines.length > 0 &&
	h(
		'details.more.plan',
		{ key: heading, open: lines.length <= linesMax },
		h('summary', null, h('b', { class: kind }, `${heading} (${exact(lines.length)})`)),
		h('ul.plain', null, lines.map((line) => h('li', null, line))),
	);

/** @param {Obj} found */
const planOf = ({ plan }) => [
	plan.ends_login && h('b.bad', null, t('This import changes your own password or tags, and ends your session.')),
	!plan.create.length && !plan.update.length && h('b', null, t('This file would change nothing.')),
	part(t('Would create'), plan.create),
	part(t('Would overwrite'), plan.update, 'warn'),
	part(t('Would skip'), plan.skip, 'warn'),
	updateAdvice(plan),
];

/** What the changes of existing queues remove. @param {Obj} found */
function queueChanges({ queue_changes: all = [] }) {
	/** @param {Obj} x */
	const sentence = (x) => {
		const v = { n: exact(x.removed) };
		if (x.uncounted) return t('It is unknown how many messages would be removed, because the queue’s leader did not respond.');
		return x.removed_to === 'dead_letter_exchange' ? t('{n} {n|message|messages} would be dead-lettered.', v) : t('{n} {n|message|messages} would be dropped.', v);
	};
	return all.map((/** @type {Obj} */ x) => (x.removed > 0 || x.uncounted) && h('b.bad', null, `${x.name} (${x.vhost}): ${sentence(x)}`));
}

/** The node has carried out exactly the plan that was shown. @param {Context} c */
function result(c) {
	if (!c.state.imported) return null;

	const { name, plan } = c.state.imported;
	return h(
		'div.card.preview',
		{ key: 'result', role: 'status' },
		h('b.good', null, t('Imported {name}.', { name })),
		part(t('Created'), plan.create),
		part(t('Overwritten'), plan.update),
		part(t('Skipped'), plan.skip, 'warn'),
		updateAdvice(plan),
	);
}
