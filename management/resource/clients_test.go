package resource

import (
	"fmt"
	"testing"

	"warren/fsm/meta"
	"warren/management/api"
)

// columnValues returns one field of each item of a list or a page.
func columnValues(response any, path string) string {
	if page, ok := response.(object); ok {
		response = page["items"]
	}
	var values []any
	for _, item := range response.([]any) {
		values = append(values, fieldAtPath(item.(object), path))
	}
	return fmt.Sprint(values)
}

func TestClientProvidedNames(t *testing.T) {
	n := newTestNode()
	n.OpenChannels = []api.Channel{{Connection: "a:1 -> b:2", VHost: "/", Client: "mailer"}, {Connection: "a:2 -> b:2", VHost: "/"}}
	n.OpenConsumers = []api.Consumer{
		{VHost: "/", Queue: "sms", Connection: "a:2 -> b:2", Tag: "on an old node"},
		{VHost: "/", Queue: "letters", Connection: "a:1 -> b:2", Client: "mailer", Unacked: new(5)},
	}
	h := handlerFor(n, "guest", "administrator")
	for _, tt := range []struct{ path, field, want string }{
		{"channels", "connection_details.user_provided_name", "[mailer <nil>]"},
		{"channels?page=1&name=MAIL", "connection_details.name", "[a:1 -> b:2]"},
		{"consumers", "channel_details.user_provided_name", "[mailer <nil>]"},
		{"consumers", "messages_unacknowledged", "[5 <nil>]"},
		{"consumers", "channel_details.deliver_rate", "[<nil> <nil>]"},
		{"consumers?page=1&name=mail", "queue.name", "[letters]"},
		{"consumers?page=1&name=sms", "queue.name", "[sms]"},
	} {
		if got := columnValues(doRequest(t, h, "GET", "/api/"+tt.path, "", 200), tt.field); got != tt.want {
			t.Errorf("%s: %s is %s, want %s", tt.path, tt.field, got, tt.want)
		}
	}
}

func TestQueueHidesOtherUsersConsumerDetails(t *testing.T) {
	n := newTestNode()
	n.DeclareIn("q", 1)
	n.OpenConsumers = []api.Consumer{
		{VHost: "/", Queue: "q", User: "guest", Client: "own", Unacked: new(1)},
		{VHost: "/", Queue: "q", User: "other", Client: "foreign", Unacked: new(2)},
	}
	consumers := doRequest(t, handlerFor(n, "guest", "management"), "GET", "/api/queues/%2F/q", "", 200).(object)["consumer_details"]
	if got := columnValues(consumers, "channel_details.user_provided_name") + columnValues(consumers, "messages_unacknowledged"); got != "[own <nil>][1 <nil>]" {
		t.Errorf("got %s, want only the user's own client", got)
	}
}

func TestExcludeBuiltInExchangesAndSortBindings(t *testing.T) {
	n := newTestNode()
	h := handlerFor(n, "guest", "administrator")
	n.Apply(meta.ExchangeDeclare{VHost: "/", Name: "x", Type: "fanout"})
	for _, queue := range []string{"b", "aaa", "cc"} {
		n.DeclareIn(queue, 1)
		n.Bind("x", queue, "", "a", "b")
	}
	if got := columnValues(doRequest(t, h, "GET", "/api/exchanges?exclude_built_in=true", "", 200), "name"); got != "[x]" {
		t.Errorf("the exchanges are %s, want [x]", got)
	}
	if got := columnValues(doRequest(t, h, "GET", "/api/exchanges/%2F/x/bindings/source", "", 200), "destination"); got != "[aaa b cc]" {
		t.Errorf("the destinations are %s, want [aaa b cc]", got)
	}
}
