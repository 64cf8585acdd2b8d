package resource

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/management/api"
)

func TestStartListAndCancelMove(t *testing.T) {
	n := newTestNode()
	n.DeclareIn("q", 1)
	h := handlerFor(n, "guest", "administrator")
	x, key := "amq.topic", ""
	for body, want := range map[string]api.MoveOrder{
		`{"messages":[3,9],"to":{"origin":true}}`:                           {Positions: []uint64{3, 9}, Origin: true},
		`{"messages":null,"search":"a","to":{"queue":"b"},"copy":true}`:     {Search: "a", Queue: "b", Copy: true},
		`{"to":{"exchange":"amq.topic","routing_key":""},"rate":5}`:         {Exchange: &x, RoutingKey: &key, Rate: 5},
		`{"delete":true,"search":"","to":null,"copy":false,"messages":[1]}`: {Positions: []uint64{1}, Delete: true},
	} {
		if got := doRequest(t, h, "POST", "/api/warren/queues/%2F/q/moves", body, 200).(object); got["id"] != "7-1" {
			t.Errorf("%s: response = %v, want id 7-1", body, got)
		}
		if got := n.MoveOrders[len(n.MoveOrders)-1]; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: unexpected move order %+v", body, got)
		}
		n.ActiveMoves = n.ActiveMoves[:1]
	}
	if moves := doRequest(t, h, "GET", "/api/warren/moves", "", 200).([]any); len(moves) != 1 || moves[0].(object)["state"] != "running" {
		t.Errorf("moves = %v, want one running move", moves)
	}
	doRequest(t, h, "DELETE", "/api/warren/moves/7-1", "", 204)
	if m := doRequest(t, h, "GET", "/api/warren/moves/7-1", "", 200).(object); m["state"] != "cancelled" || m["queue"] != "q" {
		t.Errorf("move = %v, want a cancelled move of queue q", m)
	}
	doRequest(t, h, "GET", "/api/warren/moves/7-2", "", 404)
	doRequest(t, h, "DELETE", "/api/warren/moves/x", "", 404)
	if moves := doRequest(t, handlerFor(n, "nobody", "management"), "GET", "/api/warren/moves", "", 200).([]any); len(moves) != 0 {
		t.Errorf("user without permissions sees %v, want no moves", moves)
	}
}

func TestInvalidMovesRejected(t *testing.T) {
	n := newTestNode()
	for _, name := range []string{"q", "secret", "busy"} {
		n.DeclareIn(name, 1)
	}
	h := handlerFor(n, "guest", "administrator")
	for _, body := range []string{
		``, `[]`, `{}`, `{"to":{}}`, `{"to":{"origin":true,"queue":"b"}}`, `{"to":{"queue":"b","routing_key":"k"}}`, `{"delete":true,"copy":true}`,
		`{"delete":true,"to":{"queue":"b"}}`, `{"messages":[],"delete":true}`, `{"messages":[0],"delete":true}`, `{"messages":[-1],"delete":true}`,
		`{"messages":[1],"search":"x","delete":true}`, `{"delete":true,"rate":-1}`, `{"delete":true,"ratte":1}`, `{"delete":true} {}`,
		`{"delete":true,"messages":[` + strings.Repeat("1,", movePositionsMax) + `1]}`,
		fmt.Sprintf(`{"to":{"exchange":"","routing_key":"%0256d"}}`, 1),
		`{"delete":true,"queue_id":"999"}`, `{"delete":true,"dead_letters":{"origin":"a","reason":"b","first_position":1,"last_position":1}}`,
		`{"delete":true,"queue_id":"` + api.QueueID(n.View().Queue("/", "q")) + `","dead_letters":{}}`,
	} {
		if got := doRequest(t, h, "POST", "/api/warren/queues/%2F/q/moves", body, 400).(object); got["reason"] == "" {
			t.Errorf("%s: response = %v, want a reason", body, got)
		}
	}
	doRequest(t, h, "POST", "/api/warren/queues/%2F/secret/moves", `{"delete":true}`, 401)
	doRequest(t, h, "POST", "/api/warren/queues/%2F/busy/moves", `{"delete":true}`, 400)
	if len(n.MoveOrders) > 0 {
		t.Errorf("started moves %+v, want none", n.MoveOrders)
	}
}

func TestOtherUsersMoveIsRedacted(t *testing.T) {
	n := newTestNode()
	n.DeclareIn("mine", 1)
	n.DeclareIn("hidden", 1)
	for _, op := range []meta.Op{meta.UserPut{Name: "ann"}, meta.PermissionSet{User: "ann", VHost: "/", Read: "mine"}} {
		if _, err := n.Administer(t.Context(), op); err != nil {
			t.Fatal(err)
		}
	}
	n.ActiveMoves = []api.Move{
		{ID: "7-1", VHost: "/", Queue: "mine", User: "hidden", To: "queue hidden"},
		{ID: "7-2", VHost: "/", Queue: "mine", To: "exchange hidden with key mine"},
		{ID: "7-3", VHost: "/", Queue: "mine", To: "where they died", Reason: "queue 'hidden', where a message died, is not there any more"},
		{ID: "7-4", VHost: "/", Queue: "hidden", To: "queue mine"},
	}
	ann := handlerFor(n, "ann", "restricted-management")
	for _, path := range []string{"", "/7-1", "/7-2", "/7-3"} {
		if got := fmt.Sprint(doRequest(t, ann, "GET", "/api/warren/moves"+path, "", 200)); strings.Contains(got, "hidden") {
			t.Errorf("GET moves%s = %s, want no mention of the hidden queue", path, got)
		}
	}
	doRequest(t, ann, "GET", "/api/warren/moves/7-4", "", 404)
	doRequest(t, ann, "DELETE", "/api/warren/moves/7-4", "", 404)
	doRequest(t, ann, "POST", "/api/warren/queues/%2F/mine/moves", `{"to":{"queue":"hidden"}}`, 400)
	if m := doRequest(t, handlerFor(n, "guest", "administrator"), "GET", "/api/warren/moves/7-1", "", 200).(object); m["to"] != "queue hidden" {
		t.Errorf("an administrator sees %v, want the hidden queue as the destination", m)
	}
}
