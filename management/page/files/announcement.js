// A message above the view that stays when another view opens. Its content comes from a module that
// loads with the views that need it.

import { h } from './dom.js';

/** @typedef {(c: import('./app.js').Context) => import('./dom.js').Child} Content */

/** @type {Content | null} */
let content = null;

/** Replaces the message, or removes it. @param {Content | null} next */
export function announce(next) {
	content = next;
}

/** @param {Content} x */
export const isAnnounced = (x) => x === content;

/** The element is always there, because a screen reader reads only the changes of a live region. @param {import('./app.js').Context} c */
export const announcement = (c) => h('div.announcement', { key: 'announcement', 'aria-live': 'polite' }, content?.(c));
