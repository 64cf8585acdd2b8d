// Writes numbers, amounts and times as people read them.

import { h } from './dom.js';
import { Exact, stringify } from './json.js';
import { t, language } from './texts.js';

const thin = '\u202f'; // between thousands, and before a unit
const byteUnits = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];

/** 12 034 @param {number} n */
export function exact(n) {
	const large = /** @type {unknown} */ (n) instanceof Exact;
	const [whole, part] = (large ? String(n).replace('-', '') : String(Math.abs(Math.round(n * 100) / 100))).split('.');
	const text = whole.replace(/\B(?=(\d{3})+$)/g, thin) + (part ? `.${part}` : '');
	return n < 0 ? `−${text}` : text;
}

/** 12.3 k @param {number} n */
export function short(n) {
	const most = Math.abs(n);
	if (most < 10_000) return exact(most < 10 ? Math.round(n * 10) / 10 : Math.round(n));
	for (const [unit, worth] of /** @type {[string, number][]} */ ([
		['G', 1e9],
		['M', 1e6],
		['k', 1e3],
	])) {
		if (most >= worth * 0.9995) return `${digits(n / worth)}${thin}${unit}`;
	}
	return exact(Math.round(n));
}

/** Three digits. @param {number} n */
function digits(n) {
	const most = Math.abs(n);
	return String(most < 10 ? Math.round(n * 100) / 100 : most < 100 ? Math.round(n * 10) / 10 : Math.round(n));
}

/** 1.5 GiB @param {number} n */
export function bytes(n) {
	let unit = 0;
	while (Math.abs(n) >= 1024 && unit < 5) {
		n /= 1024;
		unit++;
	}
	return `${unit ? digits(n) : Math.round(n)}${thin}${byteUnits[unit]}`;
}

/**
 * A number in a place that updates: short, and exact on hover. Nothing known is a dash.
 * @param {unknown} n
 * @param {string} [unit]
 */
export function amount(n, unit = '') {
	if (n instanceof Exact) return h('span.number', null, exact(/** @type {any} */ (n)) + unit);
	if (typeof n !== 'number' || !Number.isFinite(n)) return h('span.none', null, '–');
	const all = exact(n) + unit;
	const some = short(n) + unit;
	return h('span.number', all === some ? null : { title: all }, some);
}

/** @param {unknown} n a rate per second */
export const rate = (n) => amount(n, '/s');

/** @param {unknown} n */
export function size(n) {
	if (n instanceof Exact) return h('span.number', { title: `${n} B` }, bytes(Number(n)));
	if (typeof n !== 'number') return h('span.none', null, '–');
	return h('span.number', { title: `${exact(n)} B` }, bytes(n));
}

/** 3 h 12 min @param {number} ms */
export function duration(ms) {
	const s = Math.max(0, Math.round(ms / 1000));
	/** @param {number} a @param {string} unit @param {number} b @param {string} less */
	const two = (a, unit, b, less) => `${a}${thin}${t(unit)}${b ? ` ${b}${thin}${t(less)}` : ''}`;
	if (s < 60) return `${s}${thin}${t('s')}`;
	if (s < 3600) return two(Math.floor(s / 60), 'min', s < 600 ? s % 60 : 0, 's');
	if (s < 86400) return two(Math.floor(s / 3600), 'h', Math.floor((s % 3600) / 60), 'min');
	return two(Math.floor(s / 86400), 'd', Math.floor((s % 86400) / 3600), 'h');
}

/** 1 h 30 s, with all parts. For a setting, which must not look like another. @param {number} ms */
export function exactDuration(ms) {
	/** @type {[number, string][]} */
	const parts = [[Math.floor(ms / 86_400_000), t('d')], [Math.floor(ms / 3_600_000) % 24, t('h')], [Math.floor(ms / 60_000) % 60, t('min')], [Math.floor(ms / 1000) % 60, t('s')], [ms % 1000, 'ms']];
	return ms > 0 && Number.isSafeInteger(ms) ? parts.flatMap(([n, unit]) => (n ? [`${n}${thin}${unit}`] : [])).join(' ') : `${exact(ms)}${thin}ms`;
}

/** Like bytes, with the exact number if that rounds. @param {number} n */
export function exactBytes(n) {
	const [shown, unit] = bytes(n).split(thin);
	const isExact = Math.floor(Number(shown) * 1024 ** byteUnits.indexOf(unit)) === n;
	return isExact ? bytes(n) : `${bytes(n)} (${exact(n)}${thin}B)`;
}

/** 10:42:07, with the day if it is not today @param {number} ms */
export function moment(ms) {
	const d = new Date(ms);
	const today = d.toDateString() === new Date().toDateString();
	return d.toLocaleString(
		language() === 'zh' ? 'zh-CN' : 'en-GB',
		today ? { timeStyle: 'medium' } : { dateStyle: 'medium', timeStyle: 'medium' },
	);
}

/** 10:42:07 UTC+01:00. For a time that the user agrees to, or that lies ahead. @param {number} ms */
export const zonedMoment = (ms) => (Number.isNaN(new Date(ms).getTime()) ? '–' : `${moment(ms)} ${offset(ms)}`);

/** The browser's offset at a time: UTC+01:00 */
export function offset(ms = Date.now()) {
	const parts = new Intl.DateTimeFormat('en-GB', { timeZoneName: 'longOffset' }).formatToParts(ms);
	return `UTC${parts.find((part) => part.type === 'timeZoneName')?.value.replace(/^GMT(\+00:00)?/, '')}`;
}

/** The zone of all times on the page, which is the browser's: Europe/Berlin (UTC+01:00) */
export const zone = () => (zoneName() === 'UTC' ? 'UTC' : `${zoneName()} (${offset()})`);

export const zoneName = () => new Intl.DateTimeFormat().resolvedOptions().timeZone;

/** A value of a setting or a header, as text. @param {unknown} v */
export function plain(v) {
	return typeof v === 'string' ? v : stringify(v);
}
