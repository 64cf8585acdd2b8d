package scenarios

import (
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/frontend/stream/wire"
	"warren/mq"
	"warren/mq/chunk"
	"warren/node/settings"
)

const streamPort = 5552

// streamFixture is a cluster that accepts stream clients, and the history of its consumers.
type streamFixture struct {
	*fixture

	mu     sync.Mutex
	events []string // "a+" for an activation, "a-" for a deactivation, "a7" for a message
}

func simulateStreams(t *testing.T, nodes int, test func(*streamFixture)) {
	listen := func(cfg *settings.Config) { cfg.Stream.Listen = openPort(cfg, streamPort) }
	simulate(t, nodes, func(f *fixture) { test(&streamFixture{fixture: f}) }, listen)
}

func (f *streamFixture) checkEqual(what string, got, want any) {
	f.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// listRows runs a list command and returns the given columns of its result.
func (f *streamFixture) listRows(columns, verb string, words ...string) string {
	r, _ := f.ctl(verb, words...)
	var rows []string
	for _, row := range r.Rows {
		var values []string
		for _, column := range strings.Fields(columns) {
			values = append(values, fmt.Sprint(row[column]))
		}
		rows = append(rows, strings.Join(values, " "))
	}
	return strings.Join(rows, "; ")
}

func (f *streamFixture) leader(stream string) (node int) {
	var q struct{ Leader string }
	_, response := f.request(1, "GET", "/api/queues/%2F/"+stream, "")
	if json.Unmarshal(response, &q) != nil {
		f.t.Fatalf("%s", response)
	}
	must(fmt.Sscanf(strings.TrimPrefix(q.Leader, "rabbit@"), "node%d", &node))
	return node
}

func (f *streamFixture) login(node int, user string) (*wire.Client, net.Conn) {
	socket := must(f.dialPort(node, streamPort))
	return must(wire.Connect(socket, user, user, "/")), socket
}

func (f *streamFixture) connect(node int) *wire.Client {
	c, _ := f.login(node, "guest")
	return c
}

func responseCode(c *wire.Client, r wire.Request) wire.Code {
	response, err := c.Call(r)
	if response == nil {
		panic(err)
	}
	return response.Code
}

// publish appends one message, and waits until the followers have learned of its commit.
func (f *streamFixture) publish(node int, stream string) {
	f.publishConfirmed(node, stream)
	<-time.After(2 * time.Second)
}

func (f *streamFixture) publishConfirmed(node int, stream string) {
	c := f.connect(node)
	must(c.Call(&wire.DeclarePublisher{Stream: stream}))
	must(0, c.Send(&wire.Publish{Entries: []mq.StreamEntry{{ID: 1, Entry: chunk.AppendEntry(nil, []byte("m"))}}}))
	f.checkEqual("the response to a publish", must(c.Next()).Key(), wire.KeyPublishConfirm)
}

func (f *streamFixture) recordEvent(event string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.events = append(f.events, event)
}

// expectEvents waits, and then checks the events since the last call.
func (f *streamFixture) expectEvents(wait time.Duration, want string) {
	f.t.Helper()
	<-time.After(wait)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.checkEqual("events", strings.Join(f.events, " "), want)
	f.events = nil
}

// consumer behaves like the client libraries: it resumes after the stored offset, and stores its own offset
// before it responds to a deactivation.
type consumer struct {
	*wire.Client
	socket            net.Conn
	name, stream      string
	deactivationDelay time.Duration
}

func subscribeRequest(stream, superStream string) *wire.Subscribe {
	properties := wire.Properties{{Key: "single-active-consumer", Value: "true"}, {Key: "name", Value: "group"}}
	if superStream != "" {
		properties = append(properties, wire.Property{Key: "super-stream", Value: superStream})
	}
	return &wire.Subscribe{Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Credit: 100, Properties: properties}
}

func (f *streamFixture) consume(name string, node int, stream, superStream string, deactivationDelay time.Duration) *consumer {
	c := &consumer{name: name, stream: stream, deactivationDelay: deactivationDelay}
	c.Client, c.socket = f.login(node, "guest")
	must(c.Call(subscribeRequest(stream, superStream)))
	go c.run(f)
	return c
}

// run handles the broker's commands until the socket fails. It ignores write errors, because the next read
// fails too.
func (c *consumer) run(f *streamFixture) {
	var activation *wire.Response
	var store []wire.Command
	for {
		cmd, err := c.Next()
		if err != nil {
			return
		}
		switch m := cmd.(type) {
		case *wire.Deliver:
			f.recordEvent(fmt.Sprint(c.name, m.First()))
			store = []wire.Command{&wire.StoreOffset{Reference: "group", Stream: c.stream, Offset: m.First()}}
		case *wire.Response:
			if m.To != wire.KeyQueryOffset {
				continue
			}
			if m.Code == wire.OK {
				activation.Offset = wire.OffsetSpec{Type: wire.OffsetAbsolute, Value: m.Number + 1}
			}
			_ = c.Send(activation)
		case *wire.ConsumerUpdate:
			if m.Active {
				f.recordEvent(c.name + "+")
				activation = wire.ResponseTo(m, wire.OK)
				_ = c.Send(&wire.QueryOffset{Reference: "group", Stream: c.stream})
				continue
			}
			f.recordEvent(c.name + "-")
			if c.deactivationDelay != neverRespond {
				<-time.After(c.deactivationDelay)
				_ = c.Send(slices.Concat(store, []wire.Command{wire.ResponseTo(m, wire.OK)})...)
			}
		}
	}
}

// neverRespond is the deactivationDelay of a consumer that ignores deactivations.
const neverRespond time.Duration = -1
