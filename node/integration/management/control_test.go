package management

import (
	"net/http"
	"testing"

	"warren/management/api"
	"warren/node/nodetest"
	"warren/test/harness/client"
)

func TestStopCommandRespondsAndStopsNode(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "a")).AwaitReady()
		authorize := func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+n.Source.ControlSecret()) }
		client.API{URL: n.HTTP, Web: n.API("").Web, Prepare: authorize}.Want(t, http.StatusOK, http.MethodPost, api.ControlPath, `{"verb":"stop"}`)
		nodetest.Await(t, "the node to stop", func() bool { return len(n.RunErr) > 0 })
		n.Stop() // checks that the node stopped without an error
	})
}
