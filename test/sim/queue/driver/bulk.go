package driver

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"warren/management/api"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

const (
	// These values make a listing span several pages when it is sent between nodes. Names are padded with
	// "<", which JSON encodes as six bytes.
	listedConnections = 32
	listedNameBytes   = 7000
)

// importDefinitions sends the declarations of an Import as one definitions file.
func (d *Driver) importDefinitions(node int, s ops.Step) error {
	type object map[string]any
	file := map[string][]object{}
	for _, x := range s.Declarations() {
		switch x.Op {
		case ops.DeclareExchange:
			file["exchanges"] = append(file["exchanges"], object{"name": x.Exchange, "type": x.Type, "durable": true})
		case ops.DeclareQueue:
			file["queues"] = append(file["queues"], object{"name": x.Queue, "durable": true})
		case ops.Bind:
			file["bindings"] = append(file["bindings"], object{"source": x.Exchange, "destination": x.ToQueue, "destination_type": "queue", "routing_key": x.Key})
		}
	}
	text, _ := json.Marshal(file) // cannot fail for this value
	_, err := d.sendControlRequest(node, api.Request{Verb: string(s.Op), Args: []string{string(text)}})
	return err
}

// listConnections opens many connections with one channel each on the client's node, and lists them through the next node.
func (d *Driver) listConnections(s ops.Step) {
	index := d.clientSpecs[s.Client].Node
	openChannels := map[string]*channel{} // by the name of its connection
	for i := range listedConnections {
		d.mu.Lock()
		name := fmt.Sprint(d.now(), i, strings.Repeat("<", listedNameBytes))
		d.mu.Unlock()
		ch := (&client{Client: ops.Client{Node: index}, driver: d, connectionName: name}).ensureChannel()
		if ch == nil {
			break
		}
		defer ch.connection.close()
		openChannels[name] = ch
	}
	for _, kind := range []string{"connections", "channels"} {
		d.recordListing(d.broker.Node(index+1), kind, openChannels)
	}
}

// recordListing requests a listing of the vhost's channels or connections, and records how often each opened
// channel or its connection appears in it.
func (d *Driver) recordListing(node int, kind string, openChannels map[string]*channel) {
	d.mu.Lock()
	start := d.now()
	d.mu.Unlock()
	response, err := d.doHTTP(node, http.MethodGet, "/api/vhosts/"+url.PathEscape(d.name)+"/"+kind, nil, adminUser, adminPassword)
	var rows []struct {
		Name       string `json:"user_provided_name"`
		Connection struct {
			Name string `json:"user_provided_name"`
		} `json:"connection_details"`
	}
	if err != nil || json.Unmarshal(response, &rows) != nil {
		return
	}
	rowCounts := map[string]int{}
	for _, row := range rows {
		rowCounts[row.Name+row.Connection.Name]++
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	during := history.Span{From: start, To: d.now()}
	for name, ch := range openChannels {
		d.history.Listings = append(d.history.Listings, history.Listing{Span: during, List: kind, Channel: ch.record, Times: rowCounts[name]})
	}
}
