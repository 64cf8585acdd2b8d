// One exchange: its rates, and tabs for bindings, publishing, the live tail and the routing test.

import { h } from '../dom.js';
import { at, get } from '../api.js';
import { here, link } from '../address.js';
import { valueOf } from '../arguments.js';
import { bindingForm, bindingRows, named } from '../bindings.js';
import { chart, range, rangePicker, rates, samples } from '../chart.js';
import { keepingOfExchanges, removal } from '../disposal.js';
import { form, opener } from '../form.js';
import { heading, inside } from '../heading.js';
import { publishForm } from '../publish.js';
import { restricted } from '../role.js';
import { whereTo } from '../route.js';
import { loadScheduled, showScheduled } from '../scheduled.js';
import { liveTail } from '../tail.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */
/** @typedef {{exchange: Obj, from: Obj, to: Obj[], held: Obj | null}} Data */

/** @param {Context} c */
export const title = (c) => c.path[1];

/** @param {Context} c @returns {Promise<Data>} */
export async function load(c) {
	const path = at`exchanges/${c.path[0]}/${c.path[1]}`;
	const [exchange, from, to] = await Promise.all([
		get(path, samples(c.query, 'msg_rates')),
		get(`${path}/bindings/source`, { page: 1, page_size: 500 }),
		get(`${path}/bindings/destination`),
	]);
	const held = exchange.type === 'x-delayed-message' && c.query.tab === 'delayed' ? await loadScheduled(c, exchange) : null;
	return { exchange, from, to, held };
}

/** @param {Context} c @param {Data} data */
export function show(c, data) {
	const x = data.exchange;
	const all = tabs(c, data).filter((tab) => tab.shown);
	const open = all.find((tab) => tab.id === c.query.tab) ?? all[0];
	return [
		h(
			'div.heads',
			null,
			heading('exchanges', t('Exchanges'), inside(x.vhost), x.name || t('(default exchange)'), h('span.mark', null, x.type)),
			h(
				'div.buttons',
				null,
				h('a', { href: link(['map', x.vhost], { exchange: named(x.name) }) }, t('Show on map')),
				x.name !== '' && !x.name.startsWith('amq.') && deletion(c, data),
			),
		),
		h('div.heads', null, h('p.words', null, description(x)), x.message_stats && rangePicker(c)),
		x.name !== '' && h('p.muted', null, t('AMQP fixes the declaration of an exchange. A policy can change its alternate exchange.')),
		rateChart(c, x.message_stats ?? {}),
		h(
			'nav.tabs',
			{ 'aria-label': t('About this exchange') },
			all.map((tab) =>
				h(
					'a',
					{
						key: tab.id,
						href: link(here().path, { range: c.query.range, tab: tab === all[0] ? null : tab.id }),
						'aria-current': tab === open ? 'page' : undefined,
					},
					tab.label,
				),
			),
		),
		h('section', { key: open.id }, open.panel()),
	];
}

/** @param {Context} c @param {Data} data */
function tabs(c, data) {
	const { exchange: x, held } = data;
	return [
		{ id: 'bindings', label: t('Bindings'), shown: true, panel: () => bindings(c, data) },
		{ id: 'delayed', label: t('Delayed messages'), shown: x.type === 'x-delayed-message', panel: () => held && showScheduled(c, x, held) },
		{ id: 'tail', label: t('Live tail'), shown: x.name !== '', panel: () => liveTail(c, 'exchange', x) },
		{ id: 'publish', label: t('Publish'), shown: !x.internal, panel: () => form(c, publishForm(x.vhost, x.name)) },
		{ id: 'route', label: t('Routing'), shown: !restricted(c, x.vhost), panel: () => whereTo(c, x.vhost, x.name) },
	];
}

/** @param {Context} c @param {Data} data */
function bindings(c, { exchange: x, from, to }) {
	const bind = bindingForm(x.vhost, { exchange: x.name });
	return [
		h('div.heads', null, h('h2', null, t('Destinations')), x.name !== '' && opener(c, bind)),
		form(c, bind),
		bindingRows(c, from.items, 'destination'),
		restricted(c, x.vhost) && h('p.muted.hidden-rows', null, t('You see only what your permissions match.')),
		from.total_count > from.items.length && h('p.muted', null, t('{some} of {all}', { some: from.items.length, all: from.total_count })),
		to.length > 0 && [h('h2', null, t('Source exchanges')), bindingRows(c, to, 'source')],
	];
}

/** @param {Context} c @param {Data} data */
const deletion = (c, { exchange: x, from, to }) =>
	removal(c, keepingOfExchanges([x]), {
		key: 'delete',
		label: t('Delete exchange'),
		loses: t('{n} {n|binding|bindings} will also be deleted. Publishers to this exchange will get an error.', {
			n: from.total_count + to.length,
		}),
		run: async (send) => {
			await send('DELETE', at`exchanges/${x.vhost}/${x.name}`);
			location.hash = link(['exchanges']);
		},
	});

/** @param {Context} c @param {Obj} stats */
function rateChart(c, stats) {
	if (!stats.publish_in_details?.samples) return null;
	const [, age, step] = range(c.query);
	const lines = [
		{ name: t('in'), points: rates(stats.publish_in_details) },
		{ name: t('out'), points: rates(stats.publish_out_details) },
	];
	return h('div.charts.strips', null, chart({ title: t('Messages per second'), age, step, lines, strip: true }));
}

/** @param {Obj} x */
function description(x) {
	/** @type {Record<string, string>} */
	const types = {
		direct: t('routes a message to the bindings that equal its routing key'),
		fanout: t('routes every message to all bindings'),
		topic: t('routes a message to the bindings whose pattern matches its routing key'),
		headers: t('routes a message to the bindings that match its headers'),
		'x-consistent-hash': t('distributes messages over queues by a hash of their routing key'),
		'x-delayed-message': t('delays each message by its x-delay header'),
	};
	const parts = [
		x.name === '' ? t('routes a message to the queue that its routing key names') : (types[x.type] ?? x.type),
		x.durable ? t('durable') : t('not durable'),
		x.auto_delete && t('auto-delete'),
		x.internal && t('internal'),
		x.policy && t('policy {name}', { name: x.policy }),
		...Object.entries(x.arguments).map(([key, v]) => `${key}: ${valueOf(key, v)}`),
	];
	return parts.filter(Boolean).join(t('; ')) + t('.');
}
