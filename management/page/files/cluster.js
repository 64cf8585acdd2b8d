// The data that the frame and all views share. A failed or slow request for it never fails a
// view, so that the page works without a majority.

import { get, maybe } from './api.js';
import { diagnose } from './health.js';
import { facts } from './lastknown.js';
import { ofVHost } from './role.js';

/** @typedef {import('./app.js').Context} Context */
/** @typedef {import('./api.js').Obj} Obj */

/** The fields of the overview that rarely change. Figures are the views' concern. */
const columns = 'cluster_name,node,warren_version,rabbitmq_version,listeners,exchange_types,default_queue_type';

const everyMs = 60_000;

/** How long a view that has loaded waits for this data. */
const patienceMs = 300;

/**
 * @typedef {object} Known
 * @property {Obj} cluster
 * @property {number} clusterAt when it was read
 * @property {Obj[] | null} vhosts
 * @property {number} vhostsAt when they were read
 * @property {string[]} administrators
 * @property {import('./health.js').Diagnosis | null} diagnosis
 * @property {number} diagnoses counts the requests for it, of which only the latest counts
 */

/** @returns {Known} */
const nothing = () => ({ cluster: {}, clusterAt: 0, vhosts: null, vhostsAt: 0, administrators: [], diagnosis: null, diagnoses: 0 });

export let known = nothing();

/** Discards the data of a session. Its late responses go to the discarded object. */
export function forget() {
	known = nothing();
}

/** Continues with the last known data. @param {import('./health.js').Diagnosis} diagnosis */
export function recover(diagnosis) {
	const { cluster = {}, vhosts = [], administrators = [] } = facts();
	Object.assign(known, { cluster, vhosts, administrators, diagnosis });
}

/**
 * Requests the data that is out of date.
 * @param {Context} c
 * @param {boolean} changed whether the virtual hosts may have changed
 * @param {() => void} redraw called if a response comes after the view was drawn
 * @returns {() => Promise<void>} waits briefly for the responses
 */
export function refresh(c, changed, redraw) {
	const into = known;
	const vhosts = changed || Date.now() - into.vhostsAt > everyMs ? readVHosts(c, into) : null;
	const all = Promise.allSettled([vhosts, Date.now() - into.clusterAt > everyMs ? readCluster(into) : null]);
	return async () => {
		if (!into.vhosts) await Promise.allSettled([vhosts]); // forms take their first values from the list
		if (!(await Promise.race([all, new Promise((done) => setTimeout(done, patienceMs))]))) all.then(redraw);
	};
}

/** @param {Known} into */
async function readCluster(into) {
	const kept = facts();
	into.cluster = await get('overview', { columns });
	kept.cluster = into.cluster;
	into.clusterAt = Date.now();
}

/** @param {Context} c @param {Known} into */
async function readVHosts(c, into) {
	const kept = facts();
	const ofSome = !c.may('administrator') && c.user.tags.some((tag) => tag.startsWith(ofVHost));
	const [vhosts, administrators] = await Promise.all([
		get('vhosts', { columns: 'name,out_of_reach', disable_stats: true }),
		ofSome ? maybe('warren/administrators') : null,
	]);
	Object.assign(into, { vhosts, administrators: administrators ?? [], vhostsAt: Date.now() });
	Object.assign(kept, { vhosts, administrators: into.administrators });
}

/** Updates the diagnosis. A view that also asks for it shares the request. @param {Context} c @param {() => void} redraw */
export async function watch(c, redraw) {
	const into = known;
	const mine = ++into.diagnoses;
	const diagnosis = await diagnose(c.query.vhost);
	if (mine !== into.diagnoses) return;
	const changed = diagnosis?.level !== into.diagnosis?.level || diagnosis?.standby?.role !== into.diagnosis?.standby?.role;
	into.diagnosis = diagnosis;
	if (changed) redraw();
}
