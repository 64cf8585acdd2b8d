// The refusals of an undo or a replay. They end with the flags of warren ctl that would overcome them,
// for which the page has controls.

import { Refusal } from './api.js';
import { why } from './refusal.js';

/** The pattern is anchored, because the name of a queue may look like a flag. */
const advice = /(?:, or undo with|, or use| with) ((?:--to QUEUE|--to STREAM|--force|--join-vhost| or )+)$/;

/** Returns the reason as a sentence, and the flags that it names. @param {unknown} error */
export function explain(error) {
	const reason = error instanceof Refusal && error.status === 404 && error.message !== 'Not Found' ? error.message : why(error);
	const text = reason.replace(advice, '').replace(/^[A-Z_]+ - /, '');
	const flags = advice.exec(reason)?.[1] ?? '';
	return {
		text: text.charAt(0).toUpperCase() + text.slice(1) + (/[.。]$/.test(text) ? '' : '.'),
		to: flags.includes('--to'),
		stream: flags.includes('--to STREAM'),
		force: flags.includes('--force'),
		join: flags.includes('--join-vhost'),
	};
}
