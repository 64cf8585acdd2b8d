package lifecycle

import (
	"strings"
	"testing"

	"warren/node/listener"
	"warren/node/nodetest"
)

func TestWrongPortDetection(t *testing.T) {
	n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
	for addr, want := range map[string]string{
		n.AMQP:                                "is an AMQP port",
		strings.TrimPrefix(n.HTTP, "http://"): "is an HTTP port",
		n.Address():                           "",
	} {
		got := listener.DiagnoseWrongPort(t.Context(), addr)
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", addr, got, want)
		}
	}
}
