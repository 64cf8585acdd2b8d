// The replay of a queue's acknowledged messages: first their count, and then the copies.

import { h } from './dom.js';
import { ask, at, consult } from './api.js';
import { declaredOf } from './arguments.js';
import { bytes, duration, exact, zone, zonedMoment, zoneName } from './format.js';
import { form } from './form.js';
import { explain } from './undorefusal.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

/**
 * The result of a dry run, and what has come of the replay.
 * @typedef {object} Plan
 * @property {string} of the edits of the form
 * @property {Obj} request
 * @property {Obj} found
 * @property {boolean} [busy]
 * @property {Obj} [result]
 * @property {string} [bad]
 */

const recentMinutes = [5, 30, 120, 1440];

/** How long a queue keeps acknowledged messages, as it was set, or nothing. @param {Obj} q @returns {string | undefined} */
export function keptFor(q) {
	const age = { ...declaredOf(q), ...q.effective_policy_definition }['keep-acknowledged'];
	return q.durable && !q.exclusive && /[1-9]|^\D+$/.test(age ?? '') ? age : undefined;
}

/** @param {Context} c @param {Obj} q */
export function showReplay(c, q) {
	const plan = /** @type {Plan | undefined} */ (c.state.replay);
	const f = replayForm(c, q);
	return [
		h(
			'p.words',
			null,
			t('This queue keeps acknowledged messages for {time}. A replay enqueues copies in order, with the header x-replayed-from.', { time: keptFor(q) ?? '' }),
		),
		form(c, f),
		h('div', { role: 'status' }, plan?.of === JSON.stringify(c.forms.replay.edits) && showPlan(c, q, plan)),
	];
}

/** A time in the browser's zone, as the node reads it. @param {number} ms */
const localTime = (ms) => new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 19).replace('T', ' ');

/** @param {Context} c @param {Obj} q @returns {import('./form.js').Form} */
function replayForm(c, q) {
	const isBetween = (/** @type {Obj} */ v) => v.period === 'between';
	const time = Number(c.query.time); // of a message that the search has found
	return {
		key: 'replay',
		open: t('Count messages'),
		always: true,
		silent: true,
		values: time ? { period: 'between', since: localTime(time), until: `${localTime(time)}.999` } : { period: '30', since: (c.state.replaySince ??= localTime(Date.now() - 1800_000)) },
		fields: [
			{
				name: 'period',
				label: t('Acknowledged'),
				kind: 'choice',
				options: [
					...recentMinutes.map((n) => /** @type {[string, string]} */ ([String(n), t('in the last {time}', { time: duration(n * 60_000) })])),
					['all', t('at any time')],
					['between', t('between two times')],
				],
			},
			{ name: 'since', label: t('Since'), needed: true, when: isBetween, help: `${t('For example 2026-05-17 14:30 or 90min ago.')} ${t('Times are in {zone}.', { zone: zone() })}` },
			{ name: 'until', label: t('Until'), when: isBetween, help: t('Leave empty for the present.') },
			{ name: 'header', label: t('Header'), help: t('As name=value. Leave empty for all messages.') },
			{ name: 'to', label: t('Destination queue'), help: t('An existing durable queue. Leave empty for this one.') },
			{ name: 'force', label: t('Replay although a limit or a TTL may drop messages'), kind: 'check', when: (v) => v.force || c.state.replayNeedsForce },
		],
		run: async (v) => {
			delete c.state.replay;
			const of = JSON.stringify(c.forms.replay.edits);
			const request = { ...periodOf(v), header: v.header?.trim() || undefined, to: v.to || undefined, force: Boolean(v.force) };
			try {
				c.state.replay = { of, request, found: await consult(pathOf(q), { ...request, dry_run: true }) };
			} catch (error) {
				const refusal = explain(error);
				c.state.replayNeedsForce = refusal.force;
				throw new Error(refusal.text, { cause: error });
			}
		},
	};
}

/** @param {Obj} v */
function periodOf(v) {
	if (v.period === 'all') return { since: 1 };
	if (v.period !== 'between') return { since: Date.now() - Number(v.period) * 60_000 };
	return { since: v.since, until: v.until || undefined, zone: zoneName() };
}

/** @param {Obj} q */
const pathOf = (q) => at`warren/queues/${q.vhost}/${q.name}/replay`;

/** @param {Context} c @param {Obj} q @param {Plan} plan */
function showPlan(c, q, plan) {
	const { found, result } = plan;
	const { header } = plan.request;
	const none = header ? t('The queue keeps no message with the header {header} that was acknowledged in that period.', { header }) : t('The queue keeps no message that was acknowledged in that period.');
	if (!found.messages) return h('p.card.replay', null, none);

	const v = { n: exact((result ?? found).messages), size: bytes(found.bytes), from: zonedMoment(found.from), until: zonedMoment(found.until), queue: plan.request.to ?? q.name };
	if (result?.remaining) return h('p.card.replay', null, t('The replay of {n} {n|message|messages} to {queue} has begun, and continues by itself.', v));
	if (result) return h('p.card.replay.good', null, t('Replayed {n} {n|message|messages} to {queue}.', v));

	return h(
		'div.card.replay',
		{ mounted: (/** @type {Element} */ dom) => dom.scrollIntoView({ block: 'nearest' }) },
		h('p', null, t('{n} {n|message|messages} ({size}) {n|was|were} acknowledged from {from} to {until}. The consumers of {queue} will receive the copies.', v)),
		h(
			'div.buttons',
			null,
			h('button.main', { type: 'button', disabled: plan.busy, onclick: () => start(c, q, plan) }, t('Replay {n} {n|message|messages}', v)),
			plan.bad && h('span.bad', { role: 'alert' }, plan.bad),
		),
	);
}

/** @param {Context} c @param {Obj} q @param {Plan} plan */
async function start(c, q, plan) {
	Object.assign(plan, { busy: true, bad: '' });
	c.redraw();

	try {
		// The replay ends where the count did, so it takes nothing that was acknowledged since. An age such as 90min stays where it was.
		const { asked_since: since = 0, asked_until: asked = Infinity, until } = plan.found;
		plan.result = await ask('POST', pathOf(q), { ...plan.request, since, until: Math.min(asked, until) });
	} catch (error) {
		plan.bad = explain(error).text;
	}

	plan.busy = false;
	c.redraw();
	await c.reload();
}
