// One message: its body as JSON, text or hex, its properties and its history.

import { h } from './dom.js';
import { action } from './action.js';
import { deathSentence, deathsOf, timeOf } from './deaths.js';
import { plain } from './format.js';
import { isJSON, jsonView } from './jsonview.js';
import { t } from './texts.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */
/** @typedef {import('./dom.js').Child} Child */

/** @param {Obj} m @returns {Uint8Array} */
function octets(m) {
	return m.payload_encoding === 'base64'
		? Uint8Array.from(atob(m.payload), (x) => x.charCodeAt(0))
		: new TextEncoder().encode(m.payload);
}

/** The text of a body, without the encoding of AMQP 1.0. @param {Obj} m @returns {string | null} null for binary data */
export const textOf = (m) => m.payload_text ?? (m.payload_encoding === 'base64' ? null : m.payload);

/** @param {Uint8Array} b */
function hex(b) {
	const lines = [];
	for (let i = 0; i < b.length; i += 16) {
		const some = [...b.subarray(i, i + 16)];
		lines.push(
			`${i.toString(16).padStart(6, '0')}  ${some
				.map((x) => x.toString(16).padStart(2, '0'))
				.join(' ')
				.padEnd(48)} ${some.map((x) => (x > 31 && x < 127 ? String.fromCharCode(x) : '.')).join('')}`,
		);
	}
	return lines.join('\n');
}

/** The beginning of a body on one line. JSON is shown without its outer braces and the quotes of keys. @param {Obj} m */
export function preview(m) {
	const text = textOf(m)?.slice(0, 400).replace(/\s+/g, ' ').trim() ?? t('binary');
	if (!/^\{ ?"/.test(text)) return text;
	return text
		.replace(/^\{ ?| ?\}$/g, '')
		.replace(/"((?:[^"\\]|\\.)*)"( ?: ?)?|, ?/g, (/** @type {string} */ all, /** @type {string} */ key, /** @type {string} */ colon) =>
			colon ? `${key}: ` : all[0] === ',' ? ', ' : all,
		);
}

/** How much of a body is shown; the rest can be downloaded. */
const shownMax = 100_000;

/**
 * The parts around a message that depend on where it is shown.
 * @typedef {object} Surround
 * @property {string} title
 * @property {() => void} close
 * @property {Child} [note]
 * @property {string} [download] the address of its whole body
 * @property {Child} [actions]
 * @property {boolean} [editing] one of the actions shows the body
 */

/** @param {Context} c @param {Obj} m @param {Surround} around */
export function detail(c, m, { title, close, note, download, actions, editing }) {
	const { headers = {}, ...properties } = m.properties ?? {};
	const deaths = deathsOf(m);
	return h(
		'article.card.message',
		{ key: title, 'aria-label': title },
		h(
			'div.heads',
			null,
			h('h2', null, title),
			download && h('a', { href: download, download: '' }, t('Download')),
			h('button.quiet', { type: 'button', onclick: close }, t('Close')),
		),
		note && h('p.muted', null, note),
		deaths.length > 0 &&
			h(
				'ul.life',
				null,
				deaths.map((d) => h('li', null, deathSentence(d))),
			),
		actions,
		!editing && body(c, m),
		facts(t('Routing'), {
			[t('exchange')]: m.exchange || t('(default exchange)'),
			[t('routing key')]: m.routing_key,
			...(m.deliveries ? { [t('deliveries')]: m.deliveries } : {}),
		}),
		facts(t('Properties'), {
			...properties,
			...(typeof properties.timestamp === 'number' ? { timestamp: timeOf(properties.timestamp) } : {}),
		}),
		facts(t('Headers'), Object.fromEntries(Object.entries(headers).filter(([key]) => key !== 'x-death'))),
	);
}

/** @param {Context} c @param {Obj} m */
function body(c, m) {
	const isText = textOf(m) !== null;
	const text = textOf(m) ?? '';
	m.isJSON ??= isText && !m.truncated && isJSON(text);
	const ways = /** @type {[string, string][]} */ (
		[m.isJSON && ['json', 'JSON'], isText && ['text', t('Text')], ['hex', t('Hex')]].filter(Boolean)
	);
	const way = ways.find(([id]) => id === c.query.as)?.[0] ?? ways[0][0];
	const shown =
		way === 'json' ? jsonView(text) : way === 'text' ? text.slice(0, shownMax) : hex(octets(m).subarray(0, shownMax / 4));
	const cut = way === 'text' ? m.truncated || text.length > shownMax : way === 'hex' && m.payload_bytes > shownMax / 4;
	return h(
		'section',
		{ key: 'body' },
		h(
			'div.heads',
			null,
			h(
				'div.choice',
				null,
				ways.map(([id, name]) =>
					h('button', { type: 'button', 'aria-pressed': String(id === way), onclick: () => c.set({ as: id }, true) }, name),
				),
			),
			isText && !m.truncated && action(c, { key: 'copy body', label: t('Copy body'), quiet: true, run: () => copy(text) }),
		),
		h('pre.body', { key: way, tabindex: 0 }, shown),
		m.payload_text !== undefined && h('p.muted', null, t('The body is an AMQP 1.0 value. Its size and its bytes include the encoding.')),
		cut && h('p.muted', null, t('Only the beginning of the body is shown.')),
	);
}

/** Puts a text on the clipboard. navigator.clipboard would need HTTPS. @param {string} text */
async function copy(text) {
	const put = (/** @type {ClipboardEvent} */ e) => {
		e.clipboardData?.setData('text/plain', text);
		e.preventDefault();
	};
	document.addEventListener('copy', put);
	const copied = document.execCommand('copy');
	document.removeEventListener('copy', put);
	if (!copied) throw new Error(t('The browser refused access to the clipboard. Select the text and copy it.'));
	return t('Copied');
}

/** @param {string} name @param {Obj} all */
function facts(name, all) {
	const some = Object.entries(all);
	return (
		some.length > 0 &&
		h(
			'section',
			{ key: name },
			h('h3', null, name),
			h(
				'dl.facts',
				null,
				some.map(([key, v]) => [h('dt', null, key), h('dd', null, plain(v))]),
			),
		)
	);
}
