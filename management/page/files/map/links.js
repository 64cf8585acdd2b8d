// Recognizes the connections of shovels, federation and migration by their names. See describeLink in node/links.

import { t } from '../texts.js';

const linkName = /^(shovel|exchange-federation|queue-federation|migration) '(.*?)'(?:\sfrom\s'(.*)')? in vhost '.*?'(?: of cluster '(.*)')?$/s;

/**
 * The short name of a link's box. A full name is mostly words that all links share.
 * @param {import('./group.js').Box} b
 * @returns {{title: string, kind: string, cluster?: string} | null} null unless the box is one link
 */
export function linkOf(b) {
	const match = ['publisher', 'consumer'].includes(b.kind) && b.members.length === 1 && linkName.exec(b.name);
	if (!match) return null;
	const [, kind, name, upstream, cluster] = match;
	if (kind === 'shovel') return { title: name, kind: t('shovel'), cluster };
	return kind === 'migration' ? { title: name, kind: t('migration'), cluster } : { title: `${name} ← ${upstream}`, kind: t('federation'), cluster };
}
