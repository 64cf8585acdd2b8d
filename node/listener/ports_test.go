package listener

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"
)

func TestWrongPortHint(t *testing.T) {
	for got, want := range map[string]string{
		wrongPortHint("a:5672", "AMQP", ClusterPortOffset):                     "try a:25672",
		wrongPortHint("[::1]:15672", "HTTP", ClusterPortOffset-HTTPPortOffset): "try [::1]:25672",
		wrongPortHint("a:60000", "AMQP", ClusterPortOffset):                    "nodes join through the cluster port",
	} {
		if !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want suffix %q", got, want)
		}
	}
}

func TestDiagnoseWrongPortTimesOut(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if got := DiagnoseWrongPort(ctx, ln.Addr().String()); got != "" {
		t.Errorf("hint for a silent port = %q, want none", got)
	}
}
