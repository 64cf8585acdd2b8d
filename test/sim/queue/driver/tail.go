package driver

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"warren/management/api"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

const tailPollInterval = 150 * time.Millisecond

// pollTail polls a live tail on each node in turn, and records its messages. It does not close the tail,
// which expires on the broker.
func (d *Driver) pollTail(s ops.Step) {
	path := "/api/warren/queues/" + url.PathEscape(d.name) + "/" + s.Queue + "/tail?"
	if s.Queue == "" {
		path = "/api/warren/exchanges/" + url.PathEscape(d.name) + "/" + s.Exchange + "/tail?"
	}
	record, query := &history.Tail{Step: s}, url.Values{"routing_key": {s.Key}}
	d.mu.Lock()
	d.history.Tails = append(d.history.Tails, record)
	d.mu.Unlock()
	end := time.Now().Add(time.Duration(s.Count) * tailPollInterval) // fixed in advance, so that slow requests during an outage do not prolong the step
	for i := 0; time.Now().Before(end); i++ {
		node := d.broker.Node(d.clientSpecs[s.Client].Node + i)
		response, err := d.doHTTP(node, http.MethodGet, path+query.Encode(), nil, adminUser, adminPassword)
		var page api.Tailed
		if err == nil && json.Unmarshal(response, &page) == nil {
			query.Set("cursor", page.Cursor)
			d.mu.Lock()
			for j := range page.Items {
				record.Messages = append(record.Messages, identifyTailMessage(d.history.Messages, &page.Items[j]))
			}
			d.mu.Unlock()
		}
		pause(tailPollInterval)
	}
}

// identifyTailMessage finds the published message that matches a live tail's entry, whose body may be
// truncated.
func identifyTailMessage(published []*history.Message, m *api.TailMessage) history.TailMessage {
	headers, _ := m.Properties["headers"].(map[string]any)
	result := history.TailMessage{Message: -1, Position: m.Position, HasBCC: headers["BCC"] != nil}
	prefix := []byte(m.Payload)
	if m.PayloadEncoding == "base64" {
		prefix, _ = base64.StdEncoding.DecodeString(m.Payload) // a wrong encoding fails the comparison
	}
	text, _ := m.Properties["message_id"].(string)
	if id, err := strconv.Atoi(text); err == nil && id >= 0 && id < len(published) {
		fullBody := messageBody(published[id])
		if m.PayloadBytes == len(fullBody) && bytes.HasPrefix(fullBody, prefix) && m.Truncated == (len(prefix) < len(fullBody)) {
			result.Message = id
		}
	}
	return result
}
