// The forms that add and edit a shovel.

import { ask, at, maybe, readForChange } from './api.js';
import { usualVHost, vhostField } from './form.js';
import { t } from './texts.js';
import { deleteUnchanged } from './unchanged.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./fields.js').Field} Field */
/** @typedef {import('./form.js').Form} Form */

const ends = ['src', 'dest'];

/** Stands for the password in a URI. */
const mask = '•••';

/** @param {Obj} x a shovel's link or parameter */
const pathOf = (x) => at`parameters/shovel/${x.vhost}/${x.name}`;

/** @param {Obj} x */
export const editKey = (x) => `edit ${pathOf(x)}`;

/** @param {Obj} x a shovel's link @param {Obj[]} shovels the definitions that were loaded with it */
export const deleteShovel = (x, shovels) => deleteUnchanged(pathOf(x), shovels.find((p) => pathOf(p) === pathOf(x)) ?? {});

/** Reads the definitions of the shovels, for a user who may change some. @param {Context} c @returns {Promise<Obj[]>} */
export const loadShovels = async (c) => (c.user.tags.some((tag) => /^(administrator|policymaker)/.test(tag)) && (await maybe('parameters/shovel'))) || [];

/** The fields for one end. @param {string} end @param {Obj} labels @returns {Field[]} */
function endFields(end, labels) {
	const isAMQP10 = (/** @type {Obj} */ v) => v[`${end}-protocol`] === 'amqp10';
	const isExchange = (/** @type {Obj} */ v) => !isAMQP10(v) && v[`${end}-exchange`] !== undefined;
	/** @type {[string, string][]} */
	const options = [
		['amqp091', 'AMQP 0-9-1'],
		['amqp10', 'AMQP 1.0'],
		['local', t('Warren, without conversion')],
	];
	return [
		{ name: `${end}-protocol`, label: labels.protocol, kind: 'choice', options },
		{ name: `${end}-queue`, label: labels.queue, needed: true, when: (v) => !isAMQP10(v) && !isExchange(v) },
		{ name: `${end}-exchange`, label: t('Exchange'), when: isExchange },
		{ name: `${end}-exchange-key`, label: t('Routing key'), when: isExchange },
		{ name: `${end}-address`, label: labels.address, needed: true, when: isAMQP10, help: t('For Warren and RabbitMQ: /queues/NAME') },
		{ name: `${end}-uri`, label: labels.uri, help: t('Leave it empty for this virtual host. Otherwise: amqp://user:password@host/vhost') },
	];
}

const fieldsOfEnds = () => [
	...endFields('src', { protocol: t('Source protocol'), queue: t('Source queue'), address: t('Source address'), uri: t('Source URI') }),
	...endFields('dest', { protocol: t('Destination protocol'), queue: t('Destination queue'), address: t('Destination address'), uri: t('Destination URI') }),
];

/** @param {Obj} v the values of a form @param {string} name of a field with a URI, or with several */
function uriOf(v, name) {
	const uris = (v[name] ?? '').split(' ').filter(Boolean);
	if (v[name]?.includes(mask)) throw new Error(t('Type the password into the changed URI again.'));
	return uris.length > 1 ? uris : (uris[0] ?? at`amqp:///${v.vhost}`);
}

/** A definition with the values that differ from its own. @param {Obj} stored @param {Obj} before its values in the form @param {Obj} v */
function withChanges(stored, before, v) {
	const value = { ...stored };
	for (const { name, when } of fieldsOfEnds()) {
		const isURI = name.endsWith('-uri');
		if (when && !when(v)) delete value[name];
		else if (v[name] !== before[name] || (isURI && !value[name])) value[name] = isURI ? uriOf(v, name) : v[name];
	}
	return value;
}

/** @param {Obj} v */
const saved = (v) => t('Saved {name}. The list shows whether it runs.', v);

/** @param {Context} c @returns {Form} */
export const shovelForm = (c) => ({
	key: 'shovel',
	open: t('Add shovel'),
	submit: t('Save shovel'),
	values: { vhost: usualVHost(c), 'src-protocol': 'amqp091', 'dest-protocol': 'amqp091' },
	fields: [{ name: 'name', label: t('Name'), needed: true }, ...vhostField(c), ...fieldsOfEnds()],
	run: async (v) => {
		await ask('PUT', pathOf(v), { value: withChanges({}, {}, v) });
		return saved(v);
	},
});

/** @param {Obj} parameter @returns {Obj} */
function valuesOf({ name, vhost, value }) {
	const values = { name, vhost, ...Object.fromEntries(fieldsOfEnds().map((x) => [x.name, value[x.name]])) };
	for (const end of ends) {
		const uris = [value[`${end}-uri`]].flat().join(' ');
		Object.assign(values, { [`${end}-protocol`]: value[`${end}-protocol`] ?? 'amqp091', [`${end}-uri`]: uris.replace(/(\/\/[^:/ ]*:)[^@ ]*@/g, `$1${mask}@`) });
	}
	return values;
}

/** The keys for which the form has no field stay as they are. @param {Obj} parameter @returns {Form} */
export const editShovelForm = (parameter) => ({
	key: editKey(parameter),
	open: t('Save shovel'),
	values: valuesOf(parameter),
	fields: [{ name: 'name', label: t('Name'), fixed: true }, ...fieldsOfEnds().map((x) => ({ ...x, needed: false }))],
	reread: async () => {
		const present = await readForChange(pathOf(parameter));
		return { ...present, values: valuesOf(present.value) };
	},
	run: async (v, { value, values, condition }) => {
		await ask('PUT', pathOf(v), { value: withChanges(value.value, values, v) }, condition);
		return saved(v);
	},
});
