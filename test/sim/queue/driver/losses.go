package driver

import (
	"strconv"

	"warren/management/api"
	"warren/test/sim/queue/history"
)

// recordLosses records the losses that the timeline shows, and those that find_message shows for one message.
func (d *Driver) recordLosses(node int) {
	d.mu.Lock()
	id := strconv.Itoa(len(d.history.Messages) / 2)
	d.mu.Unlock()
	for _, request := range []api.Request{{Verb: "timeline"}, {Verb: "find_message", Args: []string{id}}} {
		reply, _ := d.sendControlRequest(node, request) // the schedule may have deleted the vhost
		d.mu.Lock()
		for _, row := range reply.Rows {
			name, _ := row["object"].(string)
			reason, _ := row["reason"].(string)
			alias, known := d.aliasOf(name)
			if known && row["kind"] == "dropped" {
				d.history.Losses = append(d.history.Losses, history.Loss{Command: request.Verb, Queue: alias, Reason: reason})
			}
		}
		d.mu.Unlock()
	}
}
