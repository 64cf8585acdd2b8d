package management

import (
	"net/http"
	"strings"
	"testing"

	"warren/node/nodetest"
)

func TestImportWithInvalidBindingChangesNothing(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := &rolesFixture{Node: nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()}
		definitionsWith := func(binding string) string {
			return `{"vhosts":[{"name":"v"}],"queues":[{"vhost":"v","name":"q"},{"vhost":"v","name":"qq","arguments":{"x-queue-type":"quorum"}}],
			"exchanges":[{"vhost":"v","name":"hash","type":"x-consistent-hash"},{"vhost":"v","name":"local","type":"x-local-random"},
			{"vhost":"v","name":"late","type":"x-delayed-message","arguments":{"x-delayed-type":"headers"}}],
			"bindings":[{"vhost":"v",` + binding + `}]}`
		}
		for _, c := range []struct{ binding, want string }{
			{`"source":"amq.match","destination":"q","arguments":{"x-match":"some"}`, "x-match"},
			{`"source":"late","destination":"q","arguments":{"x-match":1}`, "x-match"},
			{`"source":"hash","destination":"q","routing_key":"heavy"`, "must be an integer"},
			{`"source":"local","destination":"qq"`, "not valid for this exchange type"},
			{`"source":"amq.direct","destination":"","destination_type":"exchange"`, "default exchange"},
		} {
			got := b.send("guest", "POST", "/api/definitions", definitionsWith(c.binding))
			if got.status != http.StatusBadRequest || !strings.Contains(got.body, c.want) {
				t.Errorf("%s: %v, want 400 and %q", c.binding, got, c.want)
			}
			if b.send("guest", "DELETE", "/api/vhosts/v", "").status != http.StatusNotFound {
				t.Errorf("%s: the import was partly applied", c.binding)
			}
		}
		// A missing exchange with a reserved name is like any other missing exchange: its binding is skipped.
		if got := b.send("guest", "POST", "/api/definitions", definitionsWith(`"source":"amq.none","destination":"q"`)); got.status >= 300 {
			t.Errorf("a binding from a missing exchange: %v", got)
		}
		b.mustSend("POST", "/api/definitions", definitionsWith(`"source":"local","destination":"q"`))
		b.mustSend("GET", "/api/bindings/v/e/local/q/q/~", "")
	})
}
