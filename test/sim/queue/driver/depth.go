package driver

import (
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
	"warren/test/sim/runner"
)

// recordDepths records the depths and removal counters of the vhost's queues, if the broker reports them.
func (d *Driver) recordDepths() {
	d.mu.Lock()
	from := d.now()
	d.mu.Unlock()
	body, err := d.doHTTP(d.broker.Node(0), http.MethodGet, "/api/queues/"+d.name, nil, adminUser, adminPassword)
	var queues []struct {
		Name      string
		Ready     *int `json:"messages_ready"`
		Unacked   int  `json:"messages_unacknowledged"`
		Removals  *history.Removals
		Durable   bool
		Exclusive bool
		Arguments ops.Table
	}
	if err != nil || json.Unmarshal(body, &queues) != nil { // the schedule may have deleted the vhost
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	during := history.Span{From: from, To: d.now()}
	for _, q := range queues {
		if alias, known := d.aliasOf(q.Name); known && q.Ready != nil {
			d.history.Depths = append(d.history.Depths, history.Depth{
				Span: during, Queue: alias, Ready: *q.Ready, Unacked: q.Unacked, Removals: q.Removals,
				Name: q.Name, Durable: q.Durable, Exclusive: q.Exclusive, Arguments: q.Arguments,
			})
		}
	}
}

// leaderOf returns the name of the node that leads a queue, or "" if the broker does not tell at once.
func (d *Driver) leaderOf(queue string) string {
	var reported struct{ Leader string }
	body, _ := d.doHTTPWithin(100*time.Millisecond, d.broker.Node(0), http.MethodGet, "/api/queues/"+d.name+"/"+queue, nil, adminUser, adminPassword)
	_ = json.Unmarshal(body, &reported) // after an error, there is no body
	return reported.Leader
}

// recordKeptExpired completes the depths of the durable queues that count expired messages. It must follow recordDepths.
func (d *Driver) recordKeptExpired(w *runner.World) {
	hasExpired := func(depth history.Depth) bool {
		return depth.Durable && depth.Removals != nil && depth.Removals.Reasons["expired"] > 0
	}

	d.mu.Lock()
	isNeeded := slices.ContainsFunc(d.history.Depths, hasExpired)
	d.mu.Unlock()
	if !isNeeded {
		return
	}

	kept := w.CountKept(0, "former_ttl")
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, depth := range d.history.Depths {
		if n, isComplete := kept(d.name, depth.Name); isComplete && hasExpired(depth) && !depth.Exclusive {
			d.history.Depths[i].KeptExpired = new(int(n))
		}
	}
}
