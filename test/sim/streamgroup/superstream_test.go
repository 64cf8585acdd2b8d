package streamgroup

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

func superStream(name, partitions, keys string) *wire.CreateSuperStream {
	return &wire.CreateSuperStream{Name: name, Partitions: strings.Fields(partitions), BindingKeys: strings.Fields(keys)}
}

func (w *fixture) queues() string { return w.rows("name", "list_queues", "name") }

func TestSuperStreamRoutesAndIsDeleted(t *testing.T) {
	simulate(t, 1, func(w *fixture) {
		c := w.connect(1)
		must(c.Call(superStream("s", "z y x", "1 2 2")))
		w.equal("partitions", must(c.Call(&wire.Partitions{SuperStream: "s"})).Names, "[z y x]")
		w.equal("route", must(c.Call(&wire.Route{SuperStream: "s", RoutingKey: "1"})).Names, "[z]")
		w.equal("two routes", len(must(c.Call(&wire.Route{SuperStream: "s", RoutingKey: "2"})).Names), 2)
		w.equal("no route", must(c.Call(&wire.Route{SuperStream: "s", RoutingKey: strings.Repeat("k", 300)})).Names, "[]")
		w.request(1, "PUT", "/api/queues/%2F/queue", `{"durable":true}`)
		w.request(1, "POST", "/api/bindings/%2F/e/s/q/queue", `{"routing_key":"1"}`)
		w.equal("route beside a queue", must(c.Call(&wire.Route{SuperStream: "s", RoutingKey: "1"})).Names, "[z]")
		must(c.Call(&wire.DeleteSuperStream{Name: "s"}))
		w.equal("queues", w.queues(), "queue")
		for _, r := range []wire.Request{&wire.DeleteSuperStream{Name: "s"}, &wire.Partitions{SuperStream: "s"}, &wire.Route{SuperStream: "s"}} {
			w.equal(r.Key().String(), code(c, r), wire.StreamDoesNotExist)
		}
	})
}

func TestFailedCreationChangesNothing(t *testing.T) {
	simulate(t, 1, func(w *fixture) {
		c := w.connect(1)
		must(c.Call(superStream("old", "old-0", "0")))
		w.ctl("set_vhost_limits", `{"max-queues":3}`)
		badAge := superStream("s", "a", "0")
		badAge.Arguments = wire.Properties{{Key: "max-age", Value: "x"}}
		for request, want := range map[*wire.CreateSuperStream]wire.Code{
			superStream("old", "a", "0"):                    wire.StreamExists,
			superStream("s", "a old-0", "0 1"):              wire.StreamExists,
			superStream("s", "a b", "0"):                    wire.PreconditionFailed,
			superStream("s", "a a", "0 1"):                  wire.PreconditionFailed,
			superStream("s", "a amq.b", "0 1"):              wire.PreconditionFailed,
			superStream("amq.s", "a", "0"):                  wire.PreconditionFailed,
			superStream("s", "a", strings.Repeat("k", 256)): wire.PreconditionFailed,
			superStream("s", "a b over-the-limit", "0 1 2"): wire.PreconditionFailed,
			badAge: wire.PreconditionFailed,
		} {
			w.equal(fmt.Sprint(request), code(c, request), want)
		}
		w.equal("queues", w.queues(), "old-0")
		w.equal("the exchange", code(c, &wire.Partitions{SuperStream: "s"}), wire.StreamDoesNotExist)
	})
}

func TestConcurrentCreateKeepsWinnerStreams(t *testing.T) {
	simulate(t, 3, func(w *fixture) {
		must(w.connect(1).Call(&wire.Create{Stream: "first"}))
		var all sync.WaitGroup
		codes := make([]wire.Code, 3)
		for i, c := range []*wire.Client{w.connect(1), w.connect(2), w.connect(3)} {
			all.Go(func() { codes[i] = code(c, superStream(fmt.Sprint("s", i), fmt.Sprint("own", i, " shared"), "0 1")) })
		}
		all.Wait()
		c, queues := w.connect(1), "first"
		for i, result := range codes {
			r, _ := c.Call(&wire.Partitions{SuperStream: fmt.Sprint("s", i)})
			if result == wire.OK {
				w.equal("the winner's partitions", r.Names, []string{fmt.Sprint("own", i), "shared"})
				queues += fmt.Sprint("; own", i, "; shared")
			} else {
				w.equal("a loser's codes", []wire.Code{result, r.Code}, []wire.Code{wire.StreamExists, wire.StreamDoesNotExist})
			}
		}
		w.equal("queues", w.queues(), queues)
		w.equal("winners", strings.Count(queues, "shared"), 1)
	})
}

// When two requests create the same super stream, the failing request must not add partitions. Otherwise
// clients could publish to such a partition, and lose confirmed messages when it is removed.
func TestConcurrentCreateAddsNoLoserPartition(t *testing.T) {
	simulate(t, 3, func(w *fixture) {
		const lag = 300 * time.Millisecond
		winner, loser, c := w.connect(2), w.connect(1), w.connect(2)
		must(c.Call(&wire.Create{Stream: "first"}))
		<-time.After(5 * time.Second)
		var all sync.WaitGroup
		all.Go(func() { w.Inject(fault.Fault{Kind: fault.LagMetadata, Amount: lag, Lasts: 10 * time.Second}) })
		<-time.After(time.Millisecond)
		all.Go(func() { w.equal("the winner", code(winner, superStream("s", "s-0", "0")), wire.OK) })
		<-time.After(lag / 10)
		all.Go(func() { w.equal("the loser", code(loser, superStream("s", "s-0 s-1", "0 1")), wire.StreamExists) })
		for range 100 {
			if r, _ := c.Call(&wire.Partitions{SuperStream: "s"}); slices.Contains(r.Names, "s-1") {
				w.confirm(2, "s-1")
				t.Error("a partition of the failed create request confirmed a message")
				break
			}
			<-time.After(lag / 10)
		}
		all.Wait()
		w.equal("queues", w.queues(), "first; s-0")
	})
}

// The expected results match RabbitMQ 4.3.
func TestSuperStreamPermissions(t *testing.T) {
	simulate(t, 1, func(w *fixture) {
		w.ctl("add_user", "u", "u")
		must(w.connect(1).Call(superStream("x", "x-0", "0")))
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
			w.ctl("set_permissions", append([]string{"u"}, strings.Fields(permissions)...)...)
			c, _ := w.login(1, "u")
			var allowed []string
			try := func(name string, r wire.Request) {
				if result := code(c, r); result == wire.OK {
					allowed = append(allowed, name)
				} else {
					w.equal(permissions+": "+name, result, wire.AccessRefused)
				}
			}
			try("route", &wire.Route{SuperStream: "x"})
			try("partitions", &wire.Partitions{SuperStream: "x"})
			try("create", superStream("s", "s-0", "0"))
			w.connect(1).Call(superStream("s", "s-0", "0")) // it may exist
			try("delete", &wire.DeleteSuperStream{Name: "s"})
			w.connect(1).Call(&wire.DeleteSuperStream{Name: "s"}) // it may be gone
			w.equal(permissions, strings.Join(allowed, " "), want)
		}
	})
}

func TestOperatorsCreateSuperStreams(t *testing.T) {
	simulate(t, 1, func(w *fixture) {
		put := func(body string) int {
			status, _ := w.request(1, "PUT", "/api/stream/super-streams/%2F/h", body)
			return status
		}
		for _, body := range []string{`{}`, `{"partitions":0}`, `{"partitions":1001}`, `{"partitions":"x"}`, `{"binding-keys":" ,"}`, `{"partitions":1,"binding-keys":"a"}`} {
			w.equal(body, put(body), http.StatusBadRequest)
		}
		w.equal("a creation", put(`{"binding-keys":"b, a","arguments":{"max-length-bytes":20000000000}}`), http.StatusNoContent)
		w.equal("a second one", put(`{"partitions":"1"}`), http.StatusBadRequest)
		_, ok := w.ctl("add_super_stream", "c", "max-age=7D")
		w.equal("a duration that is not ISO 8601", ok, false)
		w.ctl("add_super_stream", "c", "partitions=1", "max-age=P1DT1M", "max-length-bytes=2kb")
		w.equal("queues", w.queues(), "c-0; h-a; h-b")
		for queue, argument := range map[string]string{"c-0": `"x-max-age":"86460s","x-max-length-bytes":2000,`, "h-a": `"x-max-length-bytes":20000000000,`} {
			if _, got := w.request(1, "GET", "/api/queues/%2F/"+queue, ""); !strings.Contains(string(got), argument) {
				t.Errorf("%s lacks %s", got, argument)
			}
		}
		w.ctl("delete_super_stream", "h")
		w.equal("queues after a deletion", w.queues(), "c-0")
	})
}

// One read from the socket can have thousands of small requests, whose responses are large.
func TestLargeResponseBackpressure(t *testing.T) {
	simulate(t, 1, func(w *fixture) {
		const requests = 2000
		c, s := w.connect(1), &wire.CreateSuperStream{Name: "s"}
		for i := range 16 {
			s.Partitions, s.BindingKeys = append(s.Partitions, fmt.Sprintf("%0255d", i)), append(s.BindingKeys, "k")
		}
		must(c.Call(s))
		large := wire.Property{Key: "ignored", Value: strings.Repeat("x", 30000)} // enlarges the node's next read
		must(c.Call(&wire.Create{Stream: "first", Arguments: slices.Repeat(wire.Properties{large}, 4)}))
		must(0, c.Send(append(slices.Repeat([]wire.Command{&wire.Partitions{SuperStream: "s"}}, requests), &wire.Create{Stream: "last"})...))
		<-time.After(time.Second)
		w.equal("the last request ran before 8 MB of responses were read", strings.Contains(w.queues(), "last"), false)
		for range requests + 1 {
			must(c.Next())
		}
		w.equal("it ran afterwards", strings.Contains(w.queues(), "last"), true)
	})
}

// The log entry repeats the arguments for each partition, so without a limit a small request could use
// gigabytes of memory.
func TestPartitionArgumentsSizeLimit(t *testing.T) {
	simulate(t, 1, func(w *fixture) {
		for partitions, want := range map[int]int{2: http.StatusNoContent, 20: http.StatusBadRequest} {
			body := fmt.Sprintf(`{"partitions":%d,"arguments":{"max-age":"%0*dD"}}`, partitions, 64<<10, 1)
			status, _ := w.request(1, "PUT", fmt.Sprintf("/api/stream/super-streams/%%2F/s%d", partitions), body)
			w.equal(fmt.Sprint(partitions, " partitions"), status, want)
		}
	})
}
