import js from '@eslint/js';

const browser = [
	'AbortSignal',
	'Blob',
	'BroadcastChannel',
	'CustomEvent',
	'Event',
	'FormData',
	'HTMLElement',
	'ResizeObserver',
	'TextEncoder',
	'URLSearchParams',
	'addEventListener',
	'atob',
	'clearTimeout',
	'customElements',
	'dispatchEvent',
	'document',
	'fetch',
	'history',
	'localStorage',
	'location',
	'navigator',
	'queueMicrotask',
	'requestAnimationFrame',
	'scrollTo',
	'sessionStorage',
	'setTimeout',
];

export default [
	js.configs.recommended,
	{
		languageOptions: { globals: Object.fromEntries(browser.map((name) => [name, 'readonly'])) },
		rules: {
			eqeqeq: 'error',
			'no-var': 'error',
			'prefer-const': 'error',
			'no-shadow': 'error',
			'no-implicit-globals': 'error',
			// What users name things is text, and never markup or code.
			'no-restricted-properties': [
				'error',
				...['innerHTML', 'outerHTML', 'insertAdjacentHTML', 'setHTMLUnsafe'].map((property) => ({ property })),
				{ object: 'document', property: 'write' },
			],
			'no-unused-vars': ['error', { argsIgnorePattern: '^_' }],
			'no-eval': 'error',
			'no-new-func': 'error',
			'no-script-url': 'error',
			'no-alert': 'error',
		},
	},
];
