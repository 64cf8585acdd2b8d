package chaos

import (
	"encoding/json"
	"net/http"
	"strconv"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/test/harness"
	"warren/test/harness/client"
	"warren/test/harness/load"
)

// requestJSON sends an API request and reports whether it returned 200 with a valid JSON body.
func requestJSON(t *testing.T, method, url, body string, response any) bool {
	t.Helper()
	r, err := client.Guest(url).WithClient(http.DefaultClient).Try(t.Context(), method, "", body)
	if err == nil && r.StatusCode != http.StatusOK {
		t.Logf("%s %s: %d %s", method, url, r.StatusCode, r.Body)
	}
	return err == nil && r.StatusCode == http.StatusOK && json.Unmarshal(r.Body, response) == nil
}

// publishNumbered publishes count numbered messages and waits for the last confirm.
func publishNumbered(t *testing.T, url, queue string, count int) {
	t.Helper()
	ch := load.Channel(t, url)
	var last *amqp091.DeferredConfirmation
	for i := range count {
		var err error
		if last, err = ch.PublishWithDeferredConfirm("", queue, false, false, amqp091.Publishing{Body: []byte(strconv.Itoa(i))}); err != nil {
			t.Fatal(err)
		}
	}
	if !last.Wait() {
		t.Fatal("a message was refused")
	}
}

func TestMoveIsExactlyOnceAcrossLeaderKills(t *testing.T) {
	t.Parallel()
	const count = 10_000
	c := harness.Start(t, 3)
	urls := c.URLs()
	load.Declare(t, load.Channel(t, urls[0]), "from", nil)
	load.Declare(t, load.Channel(t, urls[1]), "to", nil)
	publishNumbered(t, urls[2], "from", count)
	baseURL := c.Node(3).HTTP()
	var newMove struct {
		ID string `json:"id"`
	}
	harness.Await(t, "the move has started", func() bool {
		return requestJSON(t, "POST", baseURL+"/api/warren/queues/%2F/from/moves", `{"to":{"queue":"to"},"rate":2000}`, &newMove)
	}, func() string { return "" })
	var m api.Move
	refreshMove := func() bool { return requestJSON(t, "GET", baseURL+"/api/warren/moves/"+newMove.ID, "", &m) }
	for kills := 0; ; kills++ {
		movedBefore := m.Moved
		harness.Await(t, "the move makes progress", func() bool { return refreshMove() && (m.Moved >= movedBefore+500 || m.Ended()) }, func() string { return m.State })
		if m.Ended() {
			t.Logf("%d leaders killed: %d moved, %d failed, %d taken by consumers", kills, m.Moved, m.Failed, m.Taken)
			break
		}
		queue := []string{"from", "to"}[kills%2]
		leader := c.Leader(3, queue)
		if leader == 3 { // node 3 runs the move
			leader = 1 + kills%2
		}
		c.Node(leader).Kill()
		c.Node(leader).Start()
		c.WaitReady()
	}
	if m.State != "done" || m.Moved != count {
		t.Fatalf("move = %+v, want done with all messages moved", m)
	}
	copies := map[string]int{}
	for _, queue := range []string{"to", "from"} {
		for _, d := range load.TakeAll(t, load.Channel(t, urls[2]), queue, func([]amqp091.Delivery) bool { return true }) {
			copies[string(d.Body)]++
		}
	}
	for i := range count {
		if n := copies[strconv.Itoa(i)]; n != 1 {
			t.Errorf("message %d has %d copies, want 1", i, n)
		}
	}
}
