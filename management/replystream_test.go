package management

import (
	"fmt"
	"net/http/httptest"
	"testing"

	"warren/management/api"
	"warren/management/managementtest"
)

func TestLongQueueListArrivesWhole(t *testing.T) {
	const queues = 1000
	n := &managementtest.Node{Secret: "s"}
	for i := range queues {
		n.DeclareIn(fmt.Sprintf("%04d", i), 1)
	}
	rows := mustRunCommand(t, n, "list_queues").Rows
	if len(rows) != queues {
		t.Fatalf("got %d rows, want %d", len(rows), queues)
	}
	for i, row := range rows {
		if row["name"] != fmt.Sprintf("%04d", i) {
			t.Fatalf("row %d is %v", i, row)
		}
	}
}

func TestStreamedReplyKeepsItsOtherFields(t *testing.T) {
	w := httptest.NewRecorder()
	stream := replyStream{w: w}
	stream.sendRows([]api.Row{{"n": 1}})
	stream.finish(api.Reply{Rows: []api.Row{{"n": 2}}, Stale: true})
	const want = `{"rows":[{"n":1},{"n":2}],"stale":true}`
	if w.Body.String() != want {
		t.Errorf("got %s, want %s", w.Body, want)
	}
}
