# shellcheck shell=bash
# Points kubectl, helm and the clients at the cluster in the kubeconfig $1, and at no other. Source it after lib.sh.
[ -f "${1:-}" ] || usage
export CLUSTER NETNS NAMESPACE=warren-test
CLUSTER=$(realpath "$1")
# These would override the file, or replace an incomplete one.
unset "${!HELM_KUBE@}" "${!KUBERNETES_@}" KUBECONFIG

is_rig() { [ "$CLUSTER" -ef "$WORK/control/kubeconfig" ]; }

if is_rig; then
	PATH=$WORK/tools/bin:$PATH ADDRESS=$HOST:5672
else
	[ -x "$PYTHON" ] || PYTHON=$(command -v "$PYTHON" || echo python3)
	inside() { command "$@"; }
	declare -A children=()
	spawn() {
		"${@:2}" >>"$WORK/log/$1.log" 2>&1 </dev/null &
		children[$1]=$!
	}
	finish() {
		[ -n "${children[$1]:-}" ] || return 0
		kill "${children[$1]}"
		wait "${children[$1]}"
		unset "children[$1]"
	}
fi

kubectl() { inside kubectl --kubeconfig "$CLUSTER" --namespace "$NAMESPACE" "$@"; }
helm() { inside helm --kubeconfig "$CLUSTER" --namespace "$NAMESPACE" "$@"; }
export -f inside kubectl helm

# Without a server, both programs would try localhost.
if [ -z "$(kubectl config view --minify -o jsonpath='{.clusters[0].cluster.server}')" ]; then
	echo "$CLUSTER names no server: give it a current context" >&2
	exit 64
fi

# amqp_address prints where the clients reach the Service.
amqp_address() {
	[ -z "${ADDRESS:-}" ] || { echo "$ADDRESS"; return; }
	kubectl get nodes -o jsonpath='{.items[0].status.addresses[?(@.type=="InternalIP")].address}:'
	kubectl get service warren -o jsonpath='{.spec.ports[?(@.name=="amqp")].nodePort}'
}

# cordon keeps new pods from all hosts, until uncordon.
cordoned=()
cordon() {
	mapfile -t cordoned < <(kubectl get nodes -o name --field-selector spec.unschedulable=false)
	kubectl cordon "${cordoned[@]}"
}
uncordon() {
	[ ${#cordoned[@]} -eq 0 ] || kubectl uncordon "${cordoned[@]}"
	cordoned=()
}
trap 'uncordon; finish publisher' EXIT

kubectl apply -f - >/dev/null <<END || exit
apiVersion: v1
kind: Namespace
metadata: {name: $NAMESPACE, labels: {pod-security.kubernetes.io/enforce: restricted}}
END
