package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"warren/internal/longtest"
	"warren/management/api"
)

func TestSendReadsAListOfAnyLength(t *testing.T) {
	longtest.Require(t, "decodes more than 64 MiB")
	const rows = responseBytesMax>>20 + 1
	row := `{"name":"` + strings.Repeat("x", 1<<20) + `"}`
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"rows":[`+strings.Repeat(row+",", rows-1)+row+"]}")
	}))
	defer server.Close()
	nodes := Nodes{Wanted: server.URL, User: "guest", Password: "guest"}
	reply, err := nodes.Send(t.Context(), &api.Request{Verb: "list_queues"})
	if err != nil || len(reply.Rows) != rows {
		t.Errorf("got %d of %d rows: %v", len(reply.Rows), rows, err)
	}
}
