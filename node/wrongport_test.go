package node

import (
	"strings"
	"testing"

	"warren/node/listener"
)

func TestWrongPortDetection(t *testing.T) {
	n := start(t, singleNodeConfig(t, "one")).awaitReady()
	for addr, want := range map[string]string{
		n.amqp:                                "is an AMQP port",
		strings.TrimPrefix(n.http, "http://"): "is an HTTP port",
		n.address():                           "",
	} {
		got := listener.DiagnoseWrongPort(t.Context(), addr)
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", addr, got, want)
		}
	}
}
