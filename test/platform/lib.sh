# shellcheck shell=bash
# What the rig's scripts share. Source it to get guest, kubectl and helm in a shell of your own.
: "${WORK:?set WORK to the work directory of the rig}"
RIG=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
NETNS=${NETNS:-warren-rig}
PYTHON=${PYTHON:-$WORK/venv/bin/python}
# These addresses exist only in NETNS, which has no way out.
HOST=10.77.0.1 GUEST=10.77.0.2 PODS=10.78.0.0/24 SERVICES=10.79.0.0/24
export KUBECONFIG=$WORK/control/kubeconfig KUBECACHEDIR=$WORK/control/cache
export PYTHONWARNINGS=ignore HELM_CACHE_HOME=$WORK/helm HELM_CONFIG_HOME=$WORK/helm HELM_DATA_HOME=$WORK/helm
mkdir -p "$WORK/run" "$WORK/log"

inside() { ip netns exec "$NETNS" "$@"; }
kubectl() { inside "$WORK/tools/bin/kubectl" "$@"; }
helm() { inside "$WORK/tools/bin/helm" "$@"; }
client() { inside "$PYTHON" "$RIG/client.py" "$@"; }
say() { echo "$(date +%T) $*"; }

# usage prints the comment at the top of the script, and fails.
usage() { sed -n '2,/^[^#]/s/^# \?//p' "$0" >&2; exit 64; }

# guest COMMAND runs a shell command in the guest, as root.
guest() {
	inside ssh -F none -i "$WORK/key" -o IdentitiesOnly=yes -o BatchMode=yes -o StrictHostKeyChecking=no \
		-o UserKnownHostsFile=/dev/null -o LogLevel=error -o ConnectTimeout=30 -o ServerAliveInterval=20 \
		-o ControlMaster=auto -o ControlPath="$WORK/run/ssh" -o ControlPersist=600 "root@$GUEST" "$@"
}

# await SECONDS COMMAND... repeats the command until it succeeds.
await() {
	local end=$((SECONDS + $1))
	until "${@:2}" >/dev/null 2>&1; do
		[ $SECONDS -lt $end ] || { say "timed out: ${*:2}" >&2; return 1; }
		sleep 2
	done
}

# spawn NAME COMMAND... starts a process in NETNS, and finish NAME [SIGNAL] ends it.
spawn() {
	setsid ip netns exec "$NETNS" "${@:2}" >>"$WORK/log/$1.log" 2>&1 </dev/null &
	echo $! >"$WORK/run/$1.pid"
	disown
}
ended() { [ "$(ip netns identify "$1" 2>/dev/null)" != "$NETNS" ]; }
finish() {
	local pid
	pid=$(cat "$WORK/run/$1.pid" 2>/dev/null) || return 0
	ended "$pid" || kill "-${2:-KILL}" -- "-$pid"
	await 60 ended "$pid"
	rm "$WORK/run/$1.pid"
}

# check WHAT COMMAND... counts a result, and steps STEP... runs the functions step_STEP and prints the totals.
passed=0 failed=0
check() {
	local start=$SECONDS
	if "${@:2}"; then
		passed=$((passed + 1)); say "ok: $1 ($((SECONDS - start)) s)"
	else
		failed=$((failed + 1)); say "WRONG: $1 ($((SECONDS - start)) s)"
	fi
}
fails() { ! "$@"; }
steps() {
	local step
	for step; do declare -F "step_$step" >/dev/null || { echo "unknown step: $step" >&2; return 64; }; done
	for step; do say "== $step"; "step_$step"; done
	echo "$passed passed, $failed failed"
	[ $failed -eq 0 ]
}

# load starts a publisher with confirms on URL. audit stops it, and looks for every confirmed message.
load() {
	finish publisher
	: >"$WORK/ledger"
	spawn publisher "$PYTHON" "$RIG/client.py" publish "$URL" "$WORK/ledger" "$@"
	flowing
}
confirmed_beyond() { [ "$(grep -c ^ok "$WORK/ledger")" -gt "$1" ]; }
flowing() { await "${1:-300}" confirmed_beyond $(($(grep -c ^ok "$WORK/ledger") + 20)); }
audit() {
	check "publishing continues" flowing
	cp "$WORK/ledger" "$WORK/log/ledger-$(date +%H%M%S)"
	finish publisher
	check "no confirmed message is lost or out of order" client audit "$URL" "$WORK/ledger"
}
