package resource

import (
	"slices"

	"warren/fsm/meta"
)

// vhostContents is what the deletion of a vhost would remove. The messages of streams and delayed exchanges are not counted,
// nor are retained MQTT messages.
type vhostContents struct {
	Queues    int   `json:"queues"`
	Streams   int   `json:"streams"`
	Delayed   int   `json:"delayed_exchanges"`
	HasMQTT   bool  `json:"has_mqtt_data"`
	Messages  int64 `json:"messages"`
	Scheduled int64 `json:"messages_scheduled"`
	Uncounted int   `json:"uncounted_queues"` // their leaders have not responded
}

func showVHostContents(q *request, h *meta.VHost) (any, error) { return q.contentsOf(h), nil }

func (q *request) contentsOf(h *meta.VHost) (c vhostContents) {
	v := q.view.Unfiltered()
	counted := slices.Collect(v.EachQueue(h.Name))
	all := len(counted)
	counted = slices.DeleteFunc(counted, (*meta.Queue).IsStream)
	c.Queues, c.Streams = len(counted), all-len(counted)

	for x := range v.InternalQueuesOf(h.Name) {
		if x.Role == meta.RoleDelayed {
			c.Delayed++
		}
	}

	for x := range v.CompactedQueues() {
		c.HasMQTT = c.HasMQTT || x.VHost == h.Name
	}

	for _, s := range q.node.Queues.QueueStatuses(q.ctx, counted) {
		if s.Ready < 0 {
			c.Uncounted++
			continue
		}
		c.Messages += s.Ready + s.Unacked
		c.Scheduled += s.Scheduled
	}
	return c
}

func (q *request) checkVHostBound(h *meta.VHost) error {
	if !q.removal.Bound.IsSet {
		return nil
	}

	c := q.contentsOf(h)
	if c.Uncounted > 0 {
		return q.removal.Bound.Check(-1, "messages")
	}
	return q.removal.Bound.Check(c.Messages+c.Scheduled, "messages")
}
