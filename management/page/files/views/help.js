// The version, the location of the manual, and the keyboard shortcuts.

import { h } from '../dom.js';
import { downloadLink, get } from '../api.js';
import { small } from '../rows.js';
import { t } from '../texts.js';

export const title = () => t('Help');

/** The frame has the versions. This request only shows that the node responds. */
export const load = () => get('whoami');

/** @param {import('../app.js').Context} c */
export const show = (c) => [
	h('h1', null, t('Help')),
	h(
		'dl.card.facts',
		null,
		h('dt', null, t('Version')),
		h('dd', null, `Warren ${c.cluster.warren_version ?? '–'}`),
		h('dt', null, t('Compatible with')),
		h('dd', null, `RabbitMQ ${c.cluster.rabbitmq_version ?? '–'}`),
		h('dt', null, t('Documentation')),
		h('dd', null, t('The packages install the manual in /usr/share/doc/warren. In the source code, it starts at docs/README.md.')),
		h('dt', null, t('Command line')),
		h('dd', null, h('code', null, 'warren help')),
		h('dt', null, 'HTTP API'),
		h('dd', null, h('a', { href: downloadLink('warren/openapi.json', 'openapi.json'), download: 'openapi.json' }, t('Download the OpenAPI description'))),
	),
	h('h2', null, t('Keyboard shortcuts')),
	small(
		[t('Shortcut'), t('Effect')],
		[
			[[h('kbd', null, '/'), ', ', h('kbd', null, 'Ctrl-K')], t('Go to a queue, exchange, user or node')],
			[h('kbd', null, 'Esc'), t('Close a form, a confirmation or a menu')],
		],
	),
];
