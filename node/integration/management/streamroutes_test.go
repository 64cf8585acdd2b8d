package management

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"warren/management/api"
	"warren/node/nodetest"
)

func TestStreamReportedWithoutBacklog(t *testing.T) {
	b := startRolesFixture(t) // own1.s has one message, and a subscription at its end with credit for one chunk
	wantBodyContains := func(path, text string) {
		t.Helper()
		if got := b.mustSend("GET", path, ""); !strings.Contains(got, text) {
			t.Errorf("%s: got %.300s, want %s", path, got, text)
		}
	}
	totals := b.mustSend("GET", "/api/vhosts/homevh?columns=messages", "")
	for i := range 3 {
		b.mustSend("POST", "/api/exchanges/homevh/amq.default/publish",
			fmt.Sprintf(`{"routing_key":"own1.s","properties":{},"payload":"text %d","payload_encoding":"string"}`, i+1))
	}
	wantBodyContains("/api/queues/homevh/own1.s?columns=type,messages,consumers,segments,next_offset", `{"consumers":1,"messages":4,"next_offset":4,"segments":1,"type":"stream"}`)
	wantBodyContains("/api/queues/homevh?sort=messages&sort_reverse=true&columns=name", `[{"name":"own1.s"}`)
	wantBodyContains("/api/vhosts/homevh?columns=messages", totals)
	wantBodyContains("/api/consumers/homevh", `"consumer_tag":"stream.subid-0"`)
	wantBodyContains("/api/stream/homevh/own1.s/tracking", `{"offsets":{"own1.name":0},"writers":{"own1.name":1}}`)
	nodetest.Await(t, "the subscription to use its credit", func() bool {
		return strings.Contains(b.mustSend("GET", "/api/stream/consumers/homevh/own1.s?columns=offset,offset_lag", ""), `{"offset":1,"offset_lag":2}`)
	})
	wantBodyContains("/metrics/per-object", `rabbitmq_stream_consumer_max_offset_lag{vhost="homevh",queue="own1.s"} 2`)
	wantBodyContains("/metrics/per-object", `rabbitmq_queue_messages{vhost="homevh",queue="own1.s"} 0`)

	for query, want := range map[string]string{
		"count=2": "2:text 2 3:text 3 null", "offset=1&count=1&truncate=3": "1:tex 2", "time=0&count=1": "0:own1.text 1",
		"offset=99": "null", "time=99999999999999": "null",
	} {
		var page api.StreamPage
		b.decode(b.mustSend("GET", "/api/warren/streams/homevh/own1.s/messages?"+query, ""), &page)
		got := ""
		for _, m := range page.Items {
			got += fmt.Sprint(m.Offset, ":", m.Payload, " ")
		}
		if next, _ := json.Marshal(page.Next); got+string(next) != want {
			t.Errorf("%s: got %s%s, want %s", query, got, next, want)
		}
	}

	b.mustSend("PUT", "/api/permissions/homevh/manager", `{"configure":".*","write":".*","read":""}`)
	for _, path := range []string{"/api/warren/streams/homevh/own1.s/messages", "/api/stream/homevh/own1.s/tracking"} {
		if got := b.send("manager", "GET", path, ""); got.status != 401 {
			t.Errorf("%s without the read permission: %v", path, got)
		}
	}
}
