package resource

import (
	"net/url"
	"reflect"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/management/managementtest"
	"warren/mq"
)

// confusableKeys are routing keys that escaping changes, many of them into one another.
var confusableKeys = []string{
	"", "~", "%7E", "#", "%23", "%2523", "orders.*", "a b", "a+b", "a%20b", "a%2Bb", "a b+c", "a+b c", "a+b+c", "a/b", "a~b", "100%", "é?", ".", "..",
}

// nodeWithBindings returns a node that has each routing key with and without arguments.
func nodeWithBindings(toExchange bool, keys ...string) (n *managementtest.Node, path string) {
	n = newTestNode()
	n.DeclareIn("q", 1)
	destination, path := "q", "/api/bindings/%2F/e/amq.headers/q/q"
	if toExchange {
		destination, path = "amq.topic", "/api/bindings/%2F/e/amq.headers/e/amq.topic"
	}

	for _, key := range keys {
		for _, args := range []mq.Table{nil, {{Key: "kind", Value: "order"}}} {
			n.Apply(meta.Bind{Binding: meta.Binding{VHost: "/", Source: "amq.headers", Destination: destination, ToExchange: toExchange, Key: key, Args: args}})
		}
	}
	return n, path
}

func TestListedKeyNamesItsBinding(t *testing.T) {
	clients := map[string]func(string) string{
		"appends it as it is":     func(key string) string { return key },
		"escapes it for a path":   url.PathEscape,
		"escapes it for a query":  url.QueryEscape,
		"also escapes its tildes": func(key string) string { return escapeTildes(url.QueryEscape(key)) },
		"unescapes its tildes":    func(key string) string { return strings.ReplaceAll(key, "%7E", "~") },
	}
	for _, toExchange := range []bool{false, true} {
		n, path := nodeWithBindings(toExchange, confusableKeys...)
		h := handlerFor(n, "guest", "administrator")
		listed := doRequest(t, h, "GET", path, "", 200).([]any)
		if len(listed) != 2*len(confusableKeys) {
			t.Fatalf("%d bindings are listed, want %d", len(listed), 2*len(confusableKeys))
		}

		for _, want := range listed {
			key := want.(object)["properties_key"].(string)
			if key == "." || key == ".." {
				t.Errorf("the key %q cannot be part of a path", key)
			}
			for client, escape := range clients {
				if got := doRequest(t, h, "GET", path+"/"+escape(key), "", 200); !reflect.DeepEqual(got, want) {
					t.Errorf("a client that %s gets %v, want %v", client, got, want)
				}
			}
		}
	}
}

// Tools such as Terraform store the keys, and compare them with the listed ones.
func TestPropertiesKeysStayTheSame(t *testing.T) {
	n, path := nodeWithBindings(false, "", "#", "a+b")
	var got []string
	for _, b := range doRequest(t, handlerFor(n, "guest", "administrator"), "GET", path, "", 200).([]any) {
		got = append(got, b.(object)["properties_key"].(string))
	}

	const want = "~ ~16uq5bheytcq5 %23 %23~16uq5bheytcq5 a%2Bb a%2Bb~16uq5bheytcq5"
	if strings.Join(got, " ") != want {
		t.Errorf("the keys are %q, want %s", got, want)
	}
}

func TestShortKeyStillNamesConfusableBinding(t *testing.T) {
	n, path := nodeWithBindings(false, "a b", "a+b")
	got := doRequest(t, handlerFor(n, "guest", "administrator"), "GET", path+"/"+url.PathEscape("a%2Bb"), "", 200).(object)
	if got["routing_key"] != "a+b" {
		t.Errorf("got %v, want the routing key a+b", got)
	}
}
