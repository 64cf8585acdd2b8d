package node

import (
	"net/http"
	"testing"

	"warren/management/api"
	"warren/test/harness/client"
)

func TestStopCommandRespondsAndStopsNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "a")).awaitReady()
		authorize := func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+n.source.ControlSecret()) }
		client.API{URL: n.http, Web: n.api("").Web, Prepare: authorize}.Want(t, http.StatusOK, http.MethodPost, api.ControlPath, `{"verb":"stop"}`)
		await(t, "the node to stop", func() bool { return len(n.runErr) > 0 })
		n.stop() // checks that the node stopped without an error
	})
}
