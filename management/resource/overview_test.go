package resource

import (
	"context"
	"reflect"
	"testing"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/managementtest"
)

func TestOverviewConfiguredLabels(t *testing.T) {
	got := addConfiguredLabels(object{"product_name": "Warren", "product_version": "1"}, []api.Setting{
		{Key: "heartbeat", Value: "60"}, {Key: "product.name", Value: "Acme"}, {Key: "cluster_tags.region", Value: "eu"},
	})
	want := object{"product_name": "Acme", "product_version": "1", "cluster_tags": object{"region": "eu"}, "node_tags": object{}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// degradedNode reports 30 ready messages, and lacks the counts of 12 queues.
type degradedNode struct{ *managementtest.Node }

func (degradedNode) Trends(_ context.Context, refs []api.ObjectRef, _ api.Ranges) (trends []api.Trends) {
	gaps := api.Doubt{Now: api.NoMajority, Rate: api.NoMajority, Queues: 12}
	for range refs {
		trends = append(trends, api.Trends{"messages_ready": {Now: 30, Doubt: gaps}, "messages_unacknowledged": {Doubt: gaps}, "publish": {Now: 5, Doubt: gaps}})
	}
	return trends
}

func TestUnknownTotalsOmitted(t *testing.T) {
	n := degradedNode{newTestNode()}
	n.Cluster.Members = []api.Member{{Alive: true}, {}, {}}
	wantPartial := object{"unknown_queues": 12.0, "messages": 30.0, "messages_ready": 30.0, "messages_unacknowledged": 0.0}
	for _, tag := range []string{"administrator", "management"} {
		h := handlerFor(n, "guest", tag)
		o, vhost := doRequest(t, h, "GET", "/api/overview", "", 200).(object), doRequest(t, h, "GET", "/api/vhosts/%2F", "", 200).(object)
		if len(nestedObject(o, "queue_totals"))+len(nestedObject(o, "message_stats")) > 0 || nestedObject(o, "object_totals")["connections"] != nil || !reflect.DeepEqual(o["partial_totals"], wantPartial) {
			t.Errorf("%s: overview = %v, want the incomplete totals only under partial_totals", tag, o)
		}
		if vhost["messages"] != nil || vhost["message_stats"] != nil || !reflect.DeepEqual(vhost["partial_totals"], wantPartial) {
			t.Errorf("%s: vhost = %v, want the incomplete totals only under partial_totals", tag, vhost)
		}
	}
}

func TestFormerLeaderCountsOmitted(t *testing.T) {
	formerLeaderTrends := api.Trends{"messages_ready": {Doubt: api.Doubt{Now: api.NoLeader}}}
	o := object{}
	addTrends(o, formerLeaderTrends, &api.Ranges{})
	if o["messages_ready"] != nil || o["messages"] != nil {
		t.Errorf("queue without a leader = %v, want no message counts", o)
	}
	addTrends(o, formerLeaderTrends.Add(api.Trends{"messages_ready": {Now: 7}, "consumers": {}}), &api.Ranges{})
	if o["messages"] != int64(7) {
		t.Errorf("queue with the leader's report = %v, want 7 messages", o)
	}
}

func TestOverviewOfVHost(t *testing.T) {
	n := totalsNode{newTenantNode(t)}
	n.Apply(meta.QueueDeclare{VHost: "other", Name: "q", Durable: true, Group: 1})
	n.Apply(meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1})
	n.OpenConnections = []api.Connection{{VHost: "other", User: "ann", Channels: 2}, {VHost: "/", User: "ann", Channels: 5}}
	o := doRequest(t, handlerFor(n, "guest", "administrator"), "GET", "/api/overview?vhost=other", "", 200).(object)
	totals := nestedObject(o, "object_totals")
	if got := []any{nestedObject(o, "queue_totals")["messages"], totals["queues"], totals["connections"], totals["channels"]}; !reflect.DeepEqual(got, []any{100.0, 1.0, 1.0, 2.0}) {
		t.Errorf("messages, queues, connections and channels = %v, want [100 1 1 2]", got)
	}
	doRequest(t, handlerFor(n, "guest", "administrator"), "GET", "/api/overview?vhost=missing", "", 404)
	doRequest(t, handlerFor(n, "eve", "management"), "GET", "/api/overview?vhost=other", "", 404)
}
