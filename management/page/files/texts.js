// Translation. The English texts are in the views, and are the keys of the tables in chinese/.
// {name} is replaced; {n|queue|queues} chooses by the number n.

/** The files in chinese/. */
const subjects = [
	'acceptances',
	'access',
	'charts',
	'clients',
	'cluster',
	'common',
	'deadletters',
	'exchanges',
	'frame',
	'links',
	'map',
	'messages',
	'mqtt',
	'overview',
	'policies',
	'queuechange',
	'queues',
	'streams',
	'tail',
	'timeline',
	'trash',
];

/** Empty until the language is Chinese. @type {Map<string, string>} */
const chinese = new Map();

/** @returns {'en' | 'zh'} */
export function language() {
	const chosen = localStorage.getItem('language') ?? navigator.language;
	return chosen.startsWith('zh') ? 'zh' : 'en';
}

/** Sets the language and loads its texts. They stay English if the node does not answer. @param {string} to */
export async function speak(to) {
	if (to === 'zh' && chinese.size === 0) {
		const files = await Promise.all(subjects.map((name) => import(`./chinese/${name}.js`))).catch(() => []);
		for (const file of files) for (const [english, text] of Object.entries(file.default)) chinese.set(english, text);
	}
	localStorage.setItem('language', to);
	document.documentElement.lang = to === 'zh' ? 'zh-Hans' : 'en';
}

/**
 * @param {string} text in English
 * @param {Record<string, string | number>} [values]
 */
export function t(text, values = {}) {
	const words = language() === 'zh' ? (chinese.get(text) ?? text) : text;
	return words
		.replace(/\{(\w+)\|([^|{}]*)\|((?:[^{}]|\{\w+\})*)\}/g, (_, name, one, many) => (Number(values[name]) === 1 ? one : many))
		.replace(/\{(\w+)\}/g, (whole, name) => String(values[name] ?? whole));
}
