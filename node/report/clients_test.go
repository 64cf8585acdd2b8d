package report

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"warren/frontend"
	"warren/management/api"
	"warren/mq"
	"warren/node/peers"
)

func TestConnectionsArePagedByID(t *testing.T) {
	var cs Clients
	var all []frontend.ConnectionInfo
	for id := range uint64(300) {
		all = append(all, frontend.ConnectionInfo{ID: id + 1, Name: fmt.Sprint("c", id+1), Details: frontend.Details{ClientProperties: mq.Table{{Key: "x", Value: string(make([]byte, 8000))}}}})
	}
	var got []string
	pages := 0
	for req := (connectionsRequest{}); ; pages++ {
		p, _, err := cs.fillPage(slices.Clone(all), req)
		if err != nil {
			t.Fatal(err)
		}
		size := 0
		for _, raw := range p.Connections {
			var c api.Connection
			if err := json.Unmarshal(raw, &c); err != nil {
				t.Fatal(err)
			}
			got = append(got, c.Name)
			size += len(raw)
		}
		if size > peers.PageBytesMax {
			t.Errorf("a page has %d bytes, which exceeds the limit", size)
		}
		req.After = p.Next
		if req.After == 0 {
			break
		}
	}
	if len(got) != len(all) || got[0] != "c1" || got[299] != "c300" || pages < 5 {
		t.Errorf("got %d connections on %d pages, want 300 in order on at least 6", len(got), pages+1)
	}
	if p, _, err := cs.fillPage(slices.Clone(all), connectionsRequest{Name: "c7"}); err != nil || len(p.Connections) != 1 || p.Next != 0 {
		t.Errorf("request by name: %d connections, next = %d, err = %v; want one connection", len(p.Connections), p.Next, err)
	}
}
