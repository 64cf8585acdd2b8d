// MQTT sessions and retained messages, one virtual host at a time.

import { h } from '../dom.js';
import { ask, at } from '../api.js';
import { action } from '../action.js';
import { link } from '../address.js';
import { usualVHost } from '../form.js';
import { bytes, moment } from '../format.js';
import { getOrRefusal } from '../refusal.js';
import { administers } from '../role.js';
import { small } from '../rows.js';
import { t } from '../texts.js';

/** @typedef {import('../app.js').Context} Context */
/** @typedef {import('../api.js').Obj} Obj */
/** @typedef {'sessions' | 'retained'} Kind the part of the API's path, and the query parameter with the filter */

export const title = () => 'MQTT';

/** @param {Context} c */
const vhostOf = (c) => c.query.vhost ?? usualVHost(c);

/** Reads a page of one list. The other list is shown even if this one is refused. @param {Context} c @param {Kind} kind */
const read = (c, kind) => getOrRefusal(at`warren/mqtt/${kind}/${vhostOf(c)}`, { filter: c.query[kind], from: c.query[`${kind}-from`], truncate: 200 });

/** @param {Context} c */
export async function load(c) {
	const seesSessions = c.may('monitoring') || administers(c, vhostOf(c));
	const [sessions, retained] = await Promise.all([seesSessions && read(c, 'sessions'), read(c, 'retained')]);
	return { sessions, retained };
}

/** @param {Context} c @param {Obj} data */
export const show = (c, data) => [
	h('h1', null, 'MQTT'),
	c.vhosts.length > 1 && h('p.words', null, `${t('Virtual host')}: ${vhostOf(c)}`),
	data.sessions
		? section(c, 'sessions', data.sessions, t('Sessions'), t('Start of a client ID'), sessions)
		: h('p.muted.hidden-rows', null, t('The list of sessions needs the tag monitoring.')),
	section(c, 'retained', data.retained, t('Retained messages'), t('Topic filter, such as home/#'), retained),
];

/**
 * A list with its filter and its pages.
 * @param {Context} c @param {Kind} kind @param {Obj} page @param {string} name @param {string} hint
 * @param {(c: Context, items: Obj[]) => import('../dom.js').Child} rows
 */
function section(c, kind, page, name, hint, rows) {
	const from = `${kind}-from`;
	/** @param {string} label @param {string | null} to @param {unknown} enabled */
	const turn = (label, to, enabled) => h('button', { type: 'button', disabled: !enabled, onclick: () => c.set({ [from]: to }) }, label);
	/** @param {any} e */
	const oninput = (e) => c.set({ [kind]: e.target.value, [from]: null }, true);
	return h(
		'section.list',
		{ key: kind, id: kind },
		h('h2', null, name),
		h('div.tools', null, h('span.filter', null, h('input', { type: 'search', placeholder: hint, 'aria-label': hint, value: c.query[kind] ?? '', oninput }))),
		page.refused ? h('p.muted', null, page.refused) : rows(c, page.items),
		(page.next || c.query[from]) && h('div.pages', null, turn(t('First page'), null, c.query[from]), turn(t('Next'), page.next, page.next)),
	);
}

/** @param {Context} c @param {Kind} kind @param {string} name @param {string} loses */
const remover = (c, kind, name, loses) =>
	action(c, {
		key: `${kind} ${vhostOf(c)} ${name}`,
		label: t('Delete'),
		quiet: true,
		loses,
		run: async () => {
			await ask('DELETE', at`warren/mqtt/${kind}/${vhostOf(c)}/${name}`);
		},
	});

/** @param {Context} c @param {Obj[]} items */
const sessions = (c, items) =>
	small(
		[t('Client ID'), t('User'), t('Node'), t('Subscriptions'), t('Expires'), ''],
		items.map((s) => [
			s.queue ? h('a', { href: link(['queues', vhostOf(c), s.queue]) }, s.client_id) : s.client_id,
			s.user || '–',
			s.connected ? s.node : t('offline'),
			s.subscriptions.length > 0 || s.subscriptions_omitted ? h('code.long', null, s.subscriptions.join(', '), s.subscriptions_omitted ? ` … +${s.subscriptions_omitted}` : '') : '–',
			!s.persistent ? t('with the connection') : s.expires ? moment(s.expires) : '–',
			administers(c, vhostOf(c)) && remover(c, 'sessions', s.client_id, t('The client will be disconnected, and its subscriptions and messages will be lost.')),
		]),
	);

/** @param {Context} c @param {Obj[]} items */
const retained = (c, items) =>
	small(
		[t('Topic'), t('Payload'), t('Size'), 'QoS', t('Expires'), ''],
		items.map((m) => [
			h('span.long', null, m.topic),
			[h('code.long', null, m.payload, m.truncated && '…'), m.payload_encoding === 'base64' && h('small', null, ' base64')],
			bytes(m.payload_bytes),
			String(m.qos),
			m.expires ? moment(m.expires) : '–',
			remover(c, 'retained', m.topic, t('New subscribers will not receive this message.')),
		]),
	);
