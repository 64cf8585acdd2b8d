// One virtual host: its permissions, settings and deletion protection.

import { h } from '../dom.js';
import { ask, at, get, maybe, readForChange } from '../api.js';
import { action } from '../action.js';
import { link } from '../address.js';
import { lengthChart, range, rangePicker, rateChart, samples } from '../chart.js';
import { removal } from '../disposal.js';
import { exact } from '../format.js';
import { form } from '../form.js';
import { heading } from '../heading.js';
import { permissions, topicPermissions } from '../permissions.js';
import { scheduledToo } from '../queuestate.js';
import { administers, restricted } from '../role.js';
import { t } from '../texts.js';
import { ifUnchanged } from '../unchanged.js';
import { typeField } from './vhosts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */

/** @param {Context} c */
export const title = (c) => c.path[0];

/** @param {Context} c */
export async function load(c) {
	const path = at`vhosts/${c.path[0]}`;
	const mine = administers(c, c.path[0]);
	const [vhost, all, topics, queues] = await Promise.all([
		get(path, samples(c.query, 'lengths', 'msg_rates')),
		mine ? maybe(`${path}/permissions`) : null,
		mine ? maybe(`${path}/topic-permissions`) : null,
		maybe(at`queues/${c.path[0]}`, { page: 1, page_size: 1, disable_stats: true }),
	]);
	return { vhost, all, topics, queues: restricted(c, vhost.name) ? undefined : queues?.total_count };
}

/** @param {Context} c @param {{vhost: Obj, all: Obj[] | null, topics: Obj[] | null, queues?: number}} data */
export function show(c, { vhost: v, all, topics, queues }) {
	const path = at`vhosts/${v.name}`;
	const guard = `${path}/deletion/protection`;
	const [, age, step] = range(c.query);
	return [
		h(
			'div.heads',
			null,
			heading('vhosts', t('Virtual hosts'), v.name, v.protected_from_deletion && h('span.mark', null, t('protected'))),
			c.may('administrator') &&
				h(
					'div.buttons',
					null,
					v.protected_from_deletion
						? action(c, {
								key: 'free',
								label: t('Allow deletion'),
								confirm: t('This lifts the protection: any administrator can then delete {name}.', v),
								run: async () => {
									await ask('DELETE', guard);
								},
							})
						: [
								action(c, {
									key: 'protect',
									label: t('Protect from deletion'),
									run: async () => {
										await ask('POST', guard);
									},
								}),
								deletion(c, v),
							],
				),
		),
		h(
			'p.words',
			null,
			[
				v.description,
				queues !== undefined && t('{n} {n|queue|queues}', { n: exact(queues) }),
				t('default queue type: {type}', { type: v.default_queue_type }),
				...v.tags,
			]
				.filter(Boolean)
				.join(t('; ')),
			t('.'),
			' ',
			!v.out_of_reach && h('a', { href: link(['queues'], { vhost: v.name }) }, t('Show queues')),
		),
		v.messages_details?.samples &&
			h(
				'section',
				{ key: 'charts' },
				h('div.heads', null, h('h2', null, t('Messages')), rangePicker(c)),
				h('div.charts', null, lengthChart(v, { age, step }), rateChart(v.message_stats ?? {}, { age, step })),
			),
		all && permissions(c, { vhost: v.name }, all),
		topics && topicPermissions(c, { vhost: v.name }, topics),
		c.may('administrator') && h('section', { key: 'change' }, h('h2', null, t('Settings')), form(c, settingsForm(v))),
	];
}

/** @param {Context} c @param {Obj} vhost */
const deletion = (c, vhost) =>
	removal(c, { except: t('The trash does not keep transient or exclusive queues, or their messages.') }, {
		key: 'delete',
		label: t('Delete virtual host'),
		typed: vhost.name,
		loses: t('All its queues, exchanges, policies and permissions will be deleted.'),
		preview: () => get(at`warren/vhosts/${vhost.name}/contents`),
		effects: losses,
		run: async (send, found) => {
			const path = at`vhosts/${vhost.name}`;
			const shown = found.uncounted_queues ? undefined : found.messages + found.messages_scheduled;
			await send('DELETE', path, undefined, { shown, condition: await ifUnchanged(path, vhost) });
			location.hash = link(['vhosts'], { vhost: null });
		},
	});

/** @param {Obj} found the contents of a virtual host */
function losses({ queues, streams, delayed_exchanges: delayed, has_mqtt_data: hasMQTT, messages, messages_scheduled: scheduled, uncounted_queues: uncounted }) {
	const counted = [t('{n} {n|message|messages} will be deleted.', { n: exact(messages) }), scheduledToo(scheduled)];
	return h(
		'b',
		null,
		`${t('It has {n} {n|queue|queues}.', { n: exact(queues) })} `,
		uncounted ? t('All messages will be deleted. Their number is unknown.') : counted,
		streams > 0 && ` ${t('{n} {n|stream|streams} will be deleted too, with all {n|its|their} messages.', { n: exact(streams) })}`,
		delayed > 0 && ` ${t('{n} delayed {n|exchange|exchanges} will be deleted too, with all {n|its|their} messages.', { n: exact(delayed) })}`,
		hasMQTT && ` ${t('Any retained MQTT messages and MQTT sessions will be deleted too, and cannot be brought back.')}`,
	);
}

/** @param {Obj} vhost @returns {Obj} */
const settingsOf = ({ description, tags, default_queue_type, tracing }) => ({ description, tags: tags.join(', '), default_queue_type, tracing });

/** @param {Obj} vhost @returns {import('../form.js').Form} */
const settingsForm = (vhost) => ({
	key: 'change',
	open: t('Save virtual host'),
	always: true,
	values: settingsOf(vhost),
	fields: [
		{ name: 'description', label: t('Description') },
		{ name: 'tags', label: t('Tags'), help: t('Comma-separated') },
		typeField(),
		{ name: 'tracing', label: t('Trace messages'), kind: 'check', help: t('Publishes a copy of each message to the exchange amq.rabbitmq.trace') },
	],
	reread: async () => {
		const present = await readForChange(at`vhosts/${vhost.name}?disable_stats=true`);
		return { ...present, values: settingsOf(present.value) };
	},
	run: async (v, { values, condition }) => {
		const changed = Object.keys(values).filter((name) => v[name] !== values[name]);
		await ask('PUT', at`vhosts/${vhost.name}`, Object.fromEntries(changed.map((name) => [name, v[name]])), condition);
		return t('Saved');
	},
});
