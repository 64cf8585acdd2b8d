package federation

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/bridge"
	"warren/fsm/meta"
	"warren/mq"
)

type testMetadata struct {
	*meta.View
	t *testing.T
}

func newMetadata(t *testing.T, ops ...meta.Op) *testMetadata {
	m := &testMetadata{meta.New().View(), t}
	m.apply(meta.ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"n"}}, DefaultUser: "guest", DefaultVHost: "shop"})
	m.apply(ops...)
	return m
}

func (m *testMetadata) apply(ops ...meta.Op) {
	m.t.Helper()
	for _, op := range ops {
		var r meta.Result
		if m.View, r = m.With(op); r.Err != nil {
			m.t.Fatalf("%T: %v", op, r.Err)
		}
	}
}

func setParameterOp(component, name, value, user string) meta.Op {
	return meta.ParameterSet{Parameter: meta.Parameter{VHost: "shop", Component: component, Name: name, Value: value, User: user}}
}

func setPolicyOp(pattern, key, value string) meta.Op {
	return meta.PolicySet{Policy: meta.Policy{VHost: "shop", Name: "p", Pattern: pattern, ApplyTo: meta.ApplyToAll, Definition: mq.Table{{Key: key, Value: value}}}}
}

func declareQueue(name string, args ...mq.Field) meta.Op {
	return meta.QueueDeclare{VHost: "shop", Name: name, Durable: true, Group: 1, Args: args}
}

func declareExchange(name string) meta.Op {
	return meta.ExchangeDeclare{VHost: "shop", Name: name, Type: "topic"}
}

func TestCheckNamesInvalidKey(t *testing.T) {
	for value, want := range map[string]string{
		`"amqp://u:s3cret@h"`:                         "JSON object",
		`{}`:                                          "uri: the key is required",
		`{"uri": "http://u:s3cret@h"}`:                "uri: ",
		`{"uri": []}`:                                 "uri: ",
		`{"uri": "amqp://", "max-hop": 1}`:            "did you mean max-hops",
		`{"uri": "amqp://", "max-hops": -1}`:          "max-hops: ",
		`{"uri": "amqp://", "expires": "1"}`:          "expires: ",
		`{"uri": "amqp://", "message-ttl": 1.5}`:      "message-ttl: ",
		`{"uri": "amqp://", "prefetch-count": 65536}`: "prefetch-count: ",
		`{"uri": "amqp://", "ack-mode": "s3cret"}`:    "ack-mode: ",
		`{"uri": "amqp://", "queue-type": "stream"}`:  "queue-type: ",
		`{"uri": "amqp://", "trust-user-id": 1}`:      "trust-user-id: ",
		`{"uri": "amqp://", "exchange": null}`:        "exchange: ",
		`[{"upstream": "a"}, {"exchange": "x"}]`:      "item 2: upstream: the key is required",
		`[{"upstream": "a", "uri": "amqp://"}]`:       `item 1: "uri": unknown key`,
	} {
		component := UpstreamComponent
		if value[0] == '[' {
			component = SetComponent
		}
		_, err := Check(component, "/", []byte(value))
		if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "s3cret") {
			t.Errorf("%s: got %v, want %s", value, err, want)
		}
	}
}

func TestCheckListsLocalVHosts(t *testing.T) {
	needs, err := Check(UpstreamComponent, "shop", []byte(`{"uri": ["amqp://h/remote", "amqp:///other", "amqp://u:p@/own"],
		"expires": 1800000, "message-ttl": 0, "max-hops": 1, "prefetch-count": 500, "reconnect-delay": 0, "ack-mode": "no-ack",
		"trust-user-id": true, "exchange": "", "queue": "q", "queue-type": "quorum", "consumer-tag": "t", "bind-nowait": true,
		"channel-use-mode": "single", "resource-cleanup-mode": "never"}`))
	want := []bridge.Use{{Key: "uri", VHost: "shop"}, {Key: "uri", VHost: "other"}}
	if err != nil || len(needs.URIs) != 3 || !slices.Equal(needs.Uses, want) {
		t.Errorf("got %+v, %v", needs, err)
	}
}

func TestPoliciesSelectUpstreams(t *testing.T) {
	m := newMetadata(t, declareExchange("x"),
		setParameterOp(UpstreamComponent, "east", `{"uri": "amqp://e"}`, ""), setParameterOp(UpstreamComponent, "west", `{"uri": "amqp://w"}`, "ann"),
		setParameterOp(SetComponent, "some", `[{"upstream": "east"}, {"upstream": "east"}, {"upstream": "east", "exchange": "y"}, {"upstream": "gone"}]`, "bob"))
	for _, c := range [][3]string{
		{"federation-upstream", "west", "west x ann;"},
		{"federation-upstream", "gone", ""},
		{"federation-upstream-set", "all", "east x ;west x ann;"},
		{"federation-upstream-set", "some", "east x bob;east y bob;"},
		{"federation-upstream-set", "gone", ""},
		{"federation-upstream-pattern", "^e", "east x ;"},
	} {
		m.apply(setPolicyOp("^x$", c[0], c[1]))
		got := ""
		for _, l := range Links(m.View) {
			got += fmt.Sprintf("%s %s %s;", l.Fields["upstream"], l.Fields["upstream_exchange"], l.User)
		}
		if got != c[2] {
			t.Errorf("%s=%s: got %q, want %q", c[0], c[1], got, c[2])
		}
	}
}

func TestInternalObjectsAreNotFederated(t *testing.T) {
	m := newMetadata(t, declareExchange("x"), meta.ExchangeDeclare{VHost: "shop", Name: "relay", Type: "fanout", Internal: true},
		declareQueue("q"), declareQueue("amq.gen-1"), declareQueue("federation: x -> c", internalPurpose),
		setParameterOp(UpstreamComponent, "u", `{"uri": "amqp://u:s3cret@h", "reconnect-delay": 0, "resource-cleanup-mode": "never"}`, ""),
		setPolicyOp(`^(?!amq\.[^g])`, "federation-upstream", "u"))
	var names []string
	for _, l := range Links(m.View) {
		names = append(names, l.ID.Name)
		if l.Fields["uri"] != "amqp://h" || l.ReconnectDelay != time.Second || l.Remove != nil {
			t.Errorf("%s: Fields = %v, ReconnectDelay = %v, has Remove = %t", l.ID.Name, l.Fields, l.ReconnectDelay, l.Remove != nil)
		}
	}
	if !slices.Equal(names, []string{"x", "q"}) {
		t.Errorf("federated objects = %q", names)
	}
}

func TestQueueNamesMatchRabbitMQ(t *testing.T) {
	for value, want := range map[string]string{
		`{"uri": "amqp://h"}`:                       "federation: x -> c", // the vhost is the local one
		`{"uri": "amqp://h/shop", "exchange": "y"}`: "federation: y -> c:x",
		`{"uri": "amqp://h/%2f"}`:                   "federation: x -> c:shop:x",
	} {
		u, _ := parseUpstream("shop", "u", value)
		if got, err := newExchangeLink(&meta.Exchange{VHost: "shop", Name: "x"}, u).queueName("c", u.uris[0].VHost()); got != want {
			t.Errorf("%s: got %q, %v; want %q", value, got, err, want)
		}
	}
}
