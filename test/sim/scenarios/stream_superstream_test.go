package scenarios

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/frontend/stream/wire"
	"warren/test/harness/fault"
)

func superStreamRequest(name, partitions, keys string) *wire.CreateSuperStream {
	return &wire.CreateSuperStream{Name: name, Partitions: strings.Fields(partitions), BindingKeys: strings.Fields(keys)}
}

func (f *streamFixture) queueNames() string { return f.listRows("name", "list_queues", "name") }

func TestSuperStreamRoutesAndIsDeleted(t *testing.T) {
	simulateStreams(t, 1, func(f *streamFixture) {
		c := f.connect(1)
		must(c.Call(superStreamRequest("s", "z y x", "1 2 2")))
		f.checkEqual("partitions", must(c.Call(&wire.Partitions{SuperStream: "s"})).Names, "[z y x]")
		f.checkEqual("route", must(c.Call(&wire.Route{SuperStream: "s", RoutingKey: "1"})).Names, "[z]")
		f.checkEqual("two routes", len(must(c.Call(&wire.Route{SuperStream: "s", RoutingKey: "2"})).Names), 2)
		f.checkEqual("no route", must(c.Call(&wire.Route{SuperStream: "s", RoutingKey: strings.Repeat("k", 300)})).Names, "[]")
		f.request(1, "PUT", "/api/queues/%2F/queue", `{"durable":true}`)
		f.request(1, "POST", "/api/bindings/%2F/e/s/q/queue", `{"routing_key":"1"}`)
		f.checkEqual("route with a bound non-stream queue", must(c.Call(&wire.Route{SuperStream: "s", RoutingKey: "1"})).Names, "[z]")
		must(c.Call(&wire.DeleteSuperStream{Name: "s"}))
		f.checkEqual("queues", f.queueNames(), "queue")
		for _, r := range []wire.Request{&wire.DeleteSuperStream{Name: "s"}, &wire.Partitions{SuperStream: "s"}, &wire.Route{SuperStream: "s"}} {
			f.checkEqual(r.Key().String(), responseCode(c, r), wire.StreamDoesNotExist)
		}
	})
}

func TestFailedCreationChangesNothing(t *testing.T) {
	simulateStreams(t, 1, func(f *streamFixture) {
		c := f.connect(1)
		must(c.Call(superStreamRequest("old", "old-0", "0")))
		f.ctl("set_vhost_limits", `{"max-queues":3}`)
		badAge := superStreamRequest("s", "a", "0")
		badAge.Arguments = wire.Properties{{Key: "max-age", Value: "x"}}
		for request, want := range map[*wire.CreateSuperStream]wire.Code{
			superStreamRequest("old", "a", "0"):                    wire.StreamExists,
			superStreamRequest("s", "a old-0", "0 1"):              wire.StreamExists,
			superStreamRequest("s", "a b", "0"):                    wire.PreconditionFailed,
			superStreamRequest("s", "a a", "0 1"):                  wire.PreconditionFailed,
			superStreamRequest("s", "a amq.b", "0 1"):              wire.PreconditionFailed,
			superStreamRequest("amq.s", "a", "0"):                  wire.PreconditionFailed,
			superStreamRequest("s", "a", strings.Repeat("k", 256)): wire.PreconditionFailed,
			superStreamRequest("s", "a b over-the-limit", "0 1 2"): wire.PreconditionFailed,
			badAge: wire.PreconditionFailed,
		} {
			f.checkEqual(fmt.Sprint(request), responseCode(c, request), want)
		}
		f.checkEqual("queues", f.queueNames(), "old-0")
		f.checkEqual("partitions of the rejected super stream", responseCode(c, &wire.Partitions{SuperStream: "s"}), wire.StreamDoesNotExist)
	})
}

func TestConcurrentCreateKeepsWinnerStreams(t *testing.T) {
	simulateStreams(t, 3, func(f *streamFixture) {
		must(f.connect(1).Call(&wire.Create{Stream: "first"}))
		var wg sync.WaitGroup
		codes := make([]wire.Code, 3)
		for i, c := range []*wire.Client{f.connect(1), f.connect(2), f.connect(3)} {
			wg.Go(func() {
				codes[i] = responseCode(c, superStreamRequest(fmt.Sprint("s", i), fmt.Sprint("own", i, " shared"), "0 1"))
			})
		}
		wg.Wait()
		c, queues := f.connect(1), "first"
		for i, result := range codes {
			r, _ := c.Call(&wire.Partitions{SuperStream: fmt.Sprint("s", i)})
			if result == wire.OK {
				f.checkEqual("the winner's partitions", r.Names, []string{fmt.Sprint("own", i), "shared"})
				queues += fmt.Sprint("; own", i, "; shared")
			} else {
				f.checkEqual("a loser's codes", []wire.Code{result, r.Code}, []wire.Code{wire.StreamExists, wire.StreamDoesNotExist})
			}
		}
		f.checkEqual("queues", f.queueNames(), queues)
		f.checkEqual("winners", strings.Count(queues, "shared"), 1)
	})
}

// When two requests create the same super stream, the failing request must not add partitions. Otherwise
// clients could publish to such a partition, and lose confirmed messages when it is removed.
func TestConcurrentCreateAddsNoLoserPartition(t *testing.T) {
	simulateStreams(t, 3, func(f *streamFixture) {
		const lag = 300 * time.Millisecond
		winner, loser, c := f.connect(2), f.connect(1), f.connect(2)
		must(c.Call(&wire.Create{Stream: "first"}))
		<-time.After(5 * time.Second)
		var wg sync.WaitGroup
		wg.Go(func() { f.Inject(fault.Fault{Kind: fault.LagMetadata, Amount: lag, Lasts: 10 * time.Second}) })
		<-time.After(time.Millisecond)
		wg.Go(func() { f.checkEqual("the winner", responseCode(winner, superStreamRequest("s", "s-0", "0")), wire.OK) })
		<-time.After(lag / 10)
		wg.Go(func() {
			f.checkEqual("the loser", responseCode(loser, superStreamRequest("s", "s-0 s-1", "0 1")), wire.StreamExists)
		})
		for range 100 {
			if r, _ := c.Call(&wire.Partitions{SuperStream: "s"}); slices.Contains(r.Names, "s-1") {
				f.publishConfirmed(2, "s-1")
				t.Error("a partition of the failed create request confirmed a message")
				break
			}
			<-time.After(lag / 10)
		}
		wg.Wait()
		f.checkEqual("queues", f.queueNames(), "first; s-0")
	})
}

// The expected results match RabbitMQ 4.3.
func TestSuperStreamPermissions(t *testing.T) {
	simulateStreams(t, 1, func(f *streamFixture) {
		f.ctl("add_user", "u", "u")
		must(f.connect(1).Call(superStreamRequest("x", "x-0", "0")))
		for permissions, want := range map[string]string{
			".* ^$ ^$":   "",
			"^$ .* ^$":   "route partitions",
			"^$ ^$ .*":   "partitions",
			".* .* ^$":   "route partitions",
			".* ^.$ .*":  "route partitions",
			"^.$ .* .*":  "route partitions",
			"^.- .* .*":  "route partitions",
			".* ^.- ^.$": "partitions create delete",
		} {
			f.ctl("set_permissions", append([]string{"u"}, strings.Fields(permissions)...)...)
			c, _ := f.login(1, "u")
			var allowed []string
			try := func(name string, r wire.Request) {
				if result := responseCode(c, r); result == wire.OK {
					allowed = append(allowed, name)
				} else {
					f.checkEqual(permissions+": "+name, result, wire.AccessRefused)
				}
			}
			try("route", &wire.Route{SuperStream: "x"})
			try("partitions", &wire.Partitions{SuperStream: "x"})
			try("create", superStreamRequest("s", "s-0", "0"))
			f.connect(1).Call(superStreamRequest("s", "s-0", "0")) // ensures that the super stream exists
			try("delete", &wire.DeleteSuperStream{Name: "s"})
			f.connect(1).Call(&wire.DeleteSuperStream{Name: "s"}) // ensures that the super stream is deleted
			f.checkEqual(permissions, strings.Join(allowed, " "), want)
		}
	})
}

func TestOperatorsCreateSuperStreams(t *testing.T) {
	simulateStreams(t, 1, func(f *streamFixture) {
		put := func(body string) int {
			status, _ := f.request(1, "PUT", "/api/stream/super-streams/%2F/h", body)
			return status
		}
		for _, body := range []string{`{}`, `{"partitions":0}`, `{"partitions":1001}`, `{"partitions":"x"}`, `{"binding-keys":" ,"}`, `{"partitions":1,"binding-keys":"a"}`} {
			f.checkEqual(body, put(body), http.StatusBadRequest)
		}
		f.checkEqual("status of the first PUT", put(`{"binding-keys":"b, a","arguments":{"max-length-bytes":20000000000}}`), http.StatusNoContent)
		f.checkEqual("status of a conflicting PUT", put(`{"partitions":"1"}`), http.StatusBadRequest)
		_, ok := f.ctl("add_super_stream", "c", "max-age=soon")
		f.checkEqual("success with a max-age that is no duration", ok, false)
		f.ctl("add_super_stream", "c", "partitions=1", "max-age=P1DT1M", "max-length-bytes=2kb")
		f.checkEqual("queues", f.queueNames(), "c-0; h-a; h-b")
		for queue, argument := range map[string]string{"c-0": `"x-max-age":"86460s","x-max-length-bytes":2000,`, "h-a": `"x-max-length-bytes":20000000000,`} {
			if _, got := f.request(1, "GET", "/api/queues/%2F/"+queue, ""); !strings.Contains(string(got), argument) {
				t.Errorf("queue %s does not contain %s", got, argument)
			}
		}
		f.ctl("delete_super_stream", "h")
		f.checkEqual("queues after a deletion", f.queueNames(), "c-0")
	})
}

// A single socket read can hold thousands of small requests with large responses. The node must stop
// processing them until the client has read the responses.
func TestLargeResponseBackpressure(t *testing.T) {
	simulateStreams(t, 1, func(f *streamFixture) {
		const requests = 2000
		c, s := f.connect(1), &wire.CreateSuperStream{Name: "s"}
		for i := range 16 {
			s.Partitions, s.BindingKeys = append(s.Partitions, fmt.Sprintf("%0255d", i)), append(s.BindingKeys, "k")
		}
		must(c.Call(s))
		large := wire.Property{Key: "ignored", Value: strings.Repeat("x", 30000)} // enlarges the node's next read
		must(c.Call(&wire.Create{Stream: "first", Arguments: slices.Repeat(wire.Properties{large}, 4)}))
		must(0, c.Send(append(slices.Repeat([]wire.Command{&wire.Partitions{SuperStream: "s"}}, requests), &wire.Create{Stream: "last"})...))
		<-time.After(time.Second)
		f.checkEqual("the last request ran before 8 MB of responses were read", strings.Contains(f.queueNames(), "last"), false)
		for range requests + 1 {
			must(c.Next())
		}
		f.checkEqual("the last request ran after the responses were read", strings.Contains(f.queueNames(), "last"), true)
	})
}

// The log entry repeats the arguments for each partition, so without a limit a small request could use
// gigabytes of memory.
func TestPartitionArgumentsSizeLimit(t *testing.T) {
	simulateStreams(t, 1, func(f *streamFixture) {
		for partitions, want := range map[int]int{2: http.StatusNoContent, 20: http.StatusBadRequest} {
			body := fmt.Sprintf(`{"partitions":%d,"arguments":{"max-age":"%0*dD"}}`, partitions, 64<<10, 1)
			status, _ := f.request(1, "PUT", fmt.Sprintf("/api/stream/super-streams/%%2F/s%d", partitions), body)
			f.checkEqual(fmt.Sprint(partitions, " partitions"), status, want)
		}
	})
}
