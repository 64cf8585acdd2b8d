#!/bin/bash
# Runs the tests of RabbitMQ's Go stream client against three nodes of WARREN_BINARY. The arguments
# go to each test binary, for example -ginkgo.focus=Filtering. The tests name foreign hosts, so they
# run in a network namespace that has only loopback.
set -eu

client=github.com/rabbitmq/rabbitmq-stream-go-client@v1.8.3

if [ -z "${SUITE_DIR:-}" ]; then
	SUITE_DIR=$(mktemp -d)
	export SUITE_DIR
	trap 'rm -rf "$SUITE_DIR"' EXIT
	(cd "$SUITE_DIR" && go mod download "$client")
	go -C "$(go env GOMODCACHE)/$client" test -c -o "$SUITE_DIR/" ./pkg/stream ./pkg/ha ./pkg/integration_test
	unshare --map-root-user --net "$0" "$@"
	exit
fi

ip link set lo up
"$WARREN_BINARY" up --streams --data-dir "$SUITE_DIR/data" >"$SUITE_DIR/up.log" 2>&1 &
cluster=$!
trap 'kill "$cluster"; wait' EXIT
until grep -q rabbitmq-stream:// "$SUITE_DIR/up.log"; do
	kill -0 "$cluster" || { cat "$SUITE_DIR/up.log"; exit 1; }
	sleep 0.2
done

failed=0
for suite in "$SUITE_DIR"/*.test; do
	"$suite" -ginkgo.no-color "$@" || failed=1
done
exit "$failed"
