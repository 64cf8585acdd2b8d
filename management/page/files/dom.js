// Draws what a view shows, and changes only what differs from before: so numbers change in
// place, and whoever types or reads is not disturbed. Texts become text nodes, never markup.

/** @typedef {Record<string, any>} Props */
/** @typedef {{tag: string, props: Props, children: Child, [described]: true}} Tag */
/** @typedef {Tag | string | number | null | undefined | boolean | Child[]} Child */

/** Marks the results of h. JSON has no symbols, so a message's header table cannot pass for an element. */
const described = Symbol('described');

/**
 * Describes an element: its tag, classes after dots, and what is in it. A property "key"
 * names it among its siblings, "on…" is a listener, "mounted" is called once it is there.
 * @param {string} tag
 * @param {Props | null} [props]
 * @param {...Child} children
 * @returns {Tag}
 */
export function h(tag, props, ...children) {
	const [name, ...classes] = tag.split('.');
	const all = { ...props };
	if (classes.length) all.class = all.class ? `${classes.join(' ')} ${all.class}` : classes.join(' ');
	return { tag: name || 'div', props: all, children, [described]: true };
}

/** What was drawn into an element, by key. @type {WeakMap<Element, Map<string, {was: Tag | string, dom: Node}>>} */
const drawn = new WeakMap();

/** Names of elements that live in SVG. */
const vector = new Set(['svg', 'path', 'line', 'g', 'text', 'circle', 'rect', 'title', 'polyline', 'a']);

/**
 * Makes an element hold what is described.
 * @param {Element} into
 * @param {Child} content
 */
export function draw(into, content) {
	let before = drawn.get(into);
	if (!before) {
		before = new Map();
		into.replaceChildren(); // what the file had there until now
	}
	/** @type {Map<string, {was: Tag | string, dom: Node}>} */
	const now = new Map();
	/** @type {Node[]} */
	const order = [];
	/** @param {Child} child @param {string} place */
	const add = (child, place) => {
		if (child === null || child === undefined || typeof child === 'boolean') return;
		if (Array.isArray(child)) {
			child.forEach((inner, i) => add(inner, `${place}.${i}`));
			return;
		}
		const next = typeof child === 'object' && child[described] ? child : asText(child);
		const key = typeof next === 'object' && next.props.key !== undefined ? `=${next.props.key}` : place;
		const old = before.get(key);
		const dom = old && same(old.was, next) ? old.dom : make(next, into);
		if (typeof next === 'string') {
			if (dom.nodeValue !== next) dom.nodeValue = next;
		} else {
			shape(/** @type {Element} */ (dom), next, old && dom === old.dom && typeof old.was === 'object' ? old.was.props : {});
		}
		now.set(key, { was: next, dom });
		order.push(dom);
	};
	add(content, '');
	const kept = new Set(order);
	for (const { dom } of before.values()) if (!kept.has(dom)) dom.parentNode?.removeChild(dom);
	let at = into.firstChild;
	for (const dom of order) {
		if (dom === at) at = at.nextSibling;
		else into.insertBefore(dom, at);
	}
	drawn.set(into, now);
}

/**
 * Writes the characters that reorder text as escapes, like ctl. In a name, they would reverse the sentence around it.
 * @param {string} text
 */
export const visible = (text) => text.replace(/[\u202a-\u202e\u2066-\u2069]/g, (x) => `\\u${x.charCodeAt(0).toString(16)}`);

/** @param {unknown} value */
const asText = (value) => visible(typeof value === 'object' && !(value instanceof Number) ? JSON.stringify(value) : String(value));

/** @param {Tag | string} a @param {Tag | string} b */
function same(a, b) {
	return typeof a === 'object' && typeof b === 'object' ? a.tag === b.tag : typeof a === typeof b;
}

/** @param {Tag | string} what @param {Element} into @returns {Node} */
function make(what, into) {
	if (typeof what === 'string') return document.createTextNode(what);
	if (what.tag === 'svg' || (vector.has(what.tag) && into.namespaceURI === 'http://www.w3.org/2000/svg')) {
		return document.createElementNS('http://www.w3.org/2000/svg', what.tag);
	}
	return document.createElement(what.tag);
}

/** @param {Element} dom @param {Tag} next @param {Props} old */
function shape(dom, next, old) {
	draw(dom, next.children);
	for (const name of Object.keys(old)) if (!(name in next.props)) set(dom, name, undefined, old[name]);
	for (const [name, value] of Object.entries(next.props)) set(dom, name, value, old[name]);
	if (next.props.mounted && !old.mounted) queueMicrotask(() => next.props.mounted(dom));
}

/** @param {any} dom @param {string} name @param {any} value @param {any} old */
function set(dom, name, value, old) {
	if (name === 'key' || name === 'mounted') return;
	if (name.startsWith('on')) {
		dom[name] = value ?? null;
	} else if (name === 'value' || name === 'checked' || name === 'indeterminate') {
		if (dom[name] !== value) dom[name] = value ?? '';
	} else if (name === 'data') {
		dom.data = value;
	} else if (value === old) {
		// as it was
	} else if (value === undefined || value === null || value === false) {
		dom.removeAttribute(name);
	} else if (name === 'title') {
		dom.setAttribute(name, asText(value));
	} else {
		dom.setAttribute(name, value === true ? '' : String(value));
	}
}
