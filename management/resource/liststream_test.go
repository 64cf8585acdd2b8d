package resource

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"testing"

	"warren/internal/budget"
	"warren/management/api"
	"warren/management/managementtest"
	"warren/mq"
)

// crowdedNode has more connections than two batches. The last one has the fewest channels.
type crowdedNode struct {
	*managementtest.Node
	largestBatch int
}

const crowd = 2*batchObjects + 7

func (*crowdedNode) Connections(context.Context, string) (all []api.Connection) {
	for i := range crowd {
		all = append(all, api.Connection{Name: fmt.Sprintf("%04d -> node", i), VHost: "/", User: "guest", Channels: crowd - i})
	}
	return all
}

func (n *crowdedNode) Trends(_ context.Context, refs []api.ObjectRef, _ api.Ranges) []api.Trends {
	n.largestBatch = max(n.largestBatch, len(refs))
	return make([]api.Trends, len(refs))
}

func TestLongListIsSortedAndSentInBatches(t *testing.T) {
	n := &crowdedNode{Node: newTestNode()}
	list := doRequest(t, handlerFor(n, "guest", "administrator"), "GET", "/api/connections?sort=channels&columns=name", "", http.StatusOK).([]any)
	if len(list) != crowd || n.largestBatch != batchObjects {
		t.Fatalf("%d items in batches of up to %d, want %d in batches of %d", len(list), n.largestBatch, crowd, batchObjects)
	}
	for i, item := range list {
		if want := (object{"name": fmt.Sprintf("%04d -> node", crowd-1-i)}); !maps.Equal(item.(object), want) {
			t.Fatalf("item %d = %v, want %v", i, item, want)
		}
	}
}

func TestBackstopRefusesOnlyLongLists(t *testing.T) {
	services := servicesOf(&crowdedNode{Node: newTestNode()})
	services.Backstop = new(budget.Backstop)
	services.Backstop.Engage()
	h := NewHandler(services, func(serve func(http.ResponseWriter, *http.Request, *Operator)) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			serve(w, r, &Operator{User: mq.User{Name: "guest", Tags: []string{"administrator"}}})
		}
	}, nil, slog.New(slog.DiscardHandler))
	doRequest(t, h, "GET", "/api/connections", "", http.StatusServiceUnavailable)
	doRequest(t, h, "GET", "/api/connections?page=2", "", http.StatusOK)
}

func TestListOfNamesFetchesNoStatistics(t *testing.T) {
	n := &crowdedNode{Node: newTestNode()}
	n.DeclareIn("q", 1)
	list := doRequest(t, handlerFor(n, "guest", "administrator"), "GET", "/api/queues?columns=name,durable", "", http.StatusOK)
	if fmt.Sprint(list) != "[map[durable:true name:q]]" || n.largestBatch > 0 {
		t.Errorf("got %v, with the statistics of %d queues", list, n.largestBatch)
	}
}

func TestNumbersOfAllTypesSortByValue(t *testing.T) {
	ascending := []any{nil, uint8(2), json.Number("5.0"), uint32(7), json.Number("10.0"), 11.5}
	for i := range ascending[1:] {
		if compareValues(ascending[i], ascending[i+1]) >= 0 {
			t.Errorf("%v does not sort before %v", ascending[i], ascending[i+1])
		}
	}
}
