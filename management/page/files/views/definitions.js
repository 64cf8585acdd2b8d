// Export and import of definitions, and a pointer to backups.

import { h } from '../dom.js';
import { ask, at, downloadLink } from '../api.js';
import { why } from '../action.js';
import { dispose } from '../disposal.js';
import { bytes } from '../format.js';
import { form } from '../form.js';
import { dropChoice, importChanges, isHarmful } from '../preview.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */
/** @typedef {{file: File, vhost: string, found?: Obj, bad?: string, done: Promise<void>}} Preview */

export const title = () => t('Definitions');

export const load = async () => true;

/** @param {Context} c */
export const show = (c) => [
	h('h1', null, t('Definitions')),
	h(
		'p.words',
		null,
		t('Definitions are users, virtual hosts, permissions, policies, queues, exchanges and bindings, in RabbitMQ’s JSON format.'),
	),
	h('section', { key: 'export' }, h('h2', null, t('Export')), exportCard(c)),
	h('section.definitions-import', { key: 'import' }, h('h2', null, t('Import')), form(c, importForm(c))),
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

/** @param {Context} c */
function exportCard(c) {
	const vhost = c.query.export ?? '';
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
		h('small', null, vhost ? t('The file contains no users or permissions.') : t('The file contains password hashes. Keep it private.')),
	);
}

/** @param {Context} c @returns {import('../form.js').Form} */
const importForm = (c) => ({
	key: 'upload',
	open: t('Upload definitions'),
	always: true,
	values: { vhost: '' },
	fields: [
		{ name: 'file', label: t('File'), kind: 'file', needed: true, help: t('The import creates and updates objects. Its policies can remove messages.') },
		{ name: 'vhost', label: t('Virtual host'), kind: 'choice', options: [['', t('As named in the file')], ...vhostOptions(c)] },
	],
	beside: (v) => v.file && showPreview(c, previewOf(c, v)),
	run: async (v) => {
		const preview = previewOf(c, v);
		const wasShown = Boolean(preview.found ?? preview.bad);
		await preview.done;
		if (!wasShown && preview.found && isHarmful(preview.found)) {
			throw new Error(t('Nothing was imported yet. Read the warning, and upload again to proceed.'));
		}

		await dispose(c, null, preview.found, (send) => send('POST', v.vhost ? at`definitions/${v.vhost}` : 'definitions', asJSON(v.file)));
		c.state.importPreview = { file: v.file, vhost: v.vhost, done: Promise.resolve() }; // its counts are outdated
		return t('Imported {name} ({size}).', { name: v.file.name, size: bytes(v.file.size) });
	},
});

/** @param {File} file */
const asJSON = (file) => new Blob([file], { type: 'application/json' });

/** Returns the preview for the form's values, and requests it when they change. @param {Context} c @param {Obj} v @returns {Preview} */
function previewOf(c, v) {
	const last = c.state.importPreview;
	if (last?.file === v.file && last.vhost === v.vhost) return last;

	/** @type {Preview} */
	const preview = {
		file: v.file,
		vhost: v.vhost,
		done: ask('POST', at`warren/definitions/preview?vhost=${v.vhost}`, asJSON(v.file))
			.then((found) => (preview.found = found), (e) => (preview.bad = why(e)))
			.then(() => c.redraw()),
	};
	c.state.importPreview = preview;
	return preview;
}

/** @param {Context} c @param {Preview} preview */
const showPreview = (c, { found, bad }) =>
	(found ?? bad) && h('div.preview', { key: 'preview', role: 'status' }, found ? [importChanges(found), dropChoice(c, found)] : h('p.bad', null, bad));
