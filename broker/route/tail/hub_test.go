package tail

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/fsm/queue"
	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

const tailedQueue = 7

type tapReader struct {
	testing.TB
	hub *Hub
	Request
}

func openReader(t testing.TB, f Filter) *tapReader {
	r := &tapReader{t, New(func() int64 { return 1 }), Request{Owner: Owner{"ann", 1}, Subject: Subject{Queue: tailedQueue}, Filter: f}}
	r.read()
	return r
}

func (r *tapReader) read() Batch {
	r.Helper()
	b, err := r.hub.Read(r.Request)
	if err != nil {
		r.Fatal(err)
	}
	r.Token = b.Token
	return b
}

func newEnqueued(key, body string, headers mq.Table) []queue.Enqueued {
	c := format.Encode("x", key, basic.Properties{Present: basic.HasHeaders, Headers: headers}, []byte(body))
	return []queue.Enqueued{{Queue: tailedQueue, Seq: 1, Content: c}}
}

func TestFilterSelectsByPatternAndText(t *testing.T) {
	m := newEnqueued("order.paid.eu", "for acme"+strings.Repeat(" ", BodyBytesMax)+"late", mq.Table{{Key: "h", Value: "blue"}, {Key: "BCC", Value: []any{"secret"}}})
	for f, want := range map[Filter]int{
		{}: 1, {Pattern: "order.#"}: 1, {Pattern: "order.*"}: 0, {Pattern: "*.*.eu", Text: "acme"}: 1, {Pattern: "#.us", Text: "acme"}: 0,
		{Text: "blue"}: 1, {Text: "paid"}: 1, {Text: "late"}: 0, {Text: "secret"}: 0,
	} {
		r := openReader(t, f)
		r.hub.OfferEnqueued(m)
		if b := r.read(); len(b.Messages) != want || b.Skipped != 0 {
			t.Errorf("%+v: %d messages, %d skipped, want %d", f, len(b.Messages), b.Skipped, want)
		}
	}
}

func TestExpensiveFiltersAreRefused(t *testing.T) {
	for _, f := range []Filter{{Pattern: "#.a.#.b.#"}, {Pattern: strings.Repeat("a", 256)}, {Text: strings.Repeat("a", 1025)}} {
		if h := New(nil); readErr(h.Read(Request{Filter: f})) == nil || h.Active() {
			t.Errorf("%.40v was accepted", f)
		}
	}
}

func readErr(_ Batch, err error) error { return err }

func TestTapKeepsBoundedCopyWithoutBCC(t *testing.T) {
	r := openReader(t, Filter{})
	for _, headers := range []mq.Table{nil, {{Key: "BCC", Value: []any{"secret"}}}, {{Key: "secret", Value: strings.Repeat("h", propertiesBytesMax)}}} {
		m := newEnqueued("k", strings.Repeat("b", 1<<20), headers)
		r.hub.OfferEnqueued(m)
		clear(m[0].Content) // simulates the reuse of a pooled buffer
	}
	b := r.read()
	if len(b.Messages) != 3 {
		t.Fatalf("read %d messages, want 3", len(b.Messages))
	}
	for i, m := range b.Messages {
		if string(m.Content.Body()) != strings.Repeat("b", BodyBytesMax) || m.BodyBytes != 1<<20 || cap(m.Content) > 2*BodyBytesMax {
			t.Errorf("message %d: kept %d of %d body bytes with capacity %d, want a copy of BodyBytesMax", i, len(m.Content.Body()), m.BodyBytes, cap(m.Content))
		}
		if bytes.Contains(m.Content, []byte("secret")) || m.NoProperties != (i == 2) {
			t.Errorf("message %d has unexpected properties %.40q", i, m.Content.Properties())
		}
	}
}

func TestMessagesOverLimitCountedAsSkipped(t *testing.T) {
	const publishers, perPublisher = 4, 1000
	large := strings.Repeat("b", BodyBytesMax)
	for name, c := range map[string]struct {
		text, body    string
		wantKeptCount int
	}{"messages": {"", "", batchMax}, "bytes": {"", large, batchBytesMax / BodyBytesMax}, "search": {"absent", large, 0}} {
		r, m := openReader(t, Filter{Text: c.text}), newEnqueued("k", c.body, nil)
		var wg sync.WaitGroup
		for range publishers {
			wg.Go(func() {
				for range perPublisher {
					r.hub.OfferEnqueued(m)
				}
			})
		}
		wg.Wait()
		b := r.read()
		if examined := publishers*perPublisher - int(b.Skipped); len(b.Messages) != c.wantKeptCount || c.text == "" && examined != c.wantKeptCount || examined > searchedBytesMax/BodyBytesMax+publishers {
			t.Errorf("%s: kept %d, skipped %d", name, len(b.Messages), b.Skipped)
		}
		r.hub.OfferEnqueued(newEnqueued("k", "absent", nil))
		if b := r.read(); len(b.Messages) != 1 || b.Skipped != 0 {
			t.Errorf("%s: after a read, kept %d and skipped %d", name, len(b.Messages), b.Skipped)
		}
	}
}

func TestOtherQueuesAndRefusedMessagesAreNotShown(t *testing.T) {
	r, other, refused := openReader(t, Filter{}), newEnqueued("k", "", nil), newEnqueued("k", "", nil)
	other[0].Queue++
	refused[0].Buried = true
	r.hub.OfferEnqueued(append(other, refused...))
	if b := r.read(); len(b.Messages) != 0 {
		t.Errorf("read %+v, want no messages", b.Messages)
	}
}

func TestRepeatedReadReturnsSameBatch(t *testing.T) {
	r := openReader(t, Filter{})
	r.hub.OfferEnqueued(newEnqueued("first", "", nil))
	token := r.Token
	r.read()
	r.hub.OfferEnqueued(newEnqueued("second", "", nil))
	r.Token = token // the response was lost
	for _, want := range []string{"first", "second"} {
		if b := r.read(); len(b.Messages) != 1 || string(b.Messages[0].Content.RoutingKey()) != want || !b.Continues {
			t.Errorf("got %+v, want %s", b, want)
		}
	}
}

func TestTokenBoundToUserAndSubject(t *testing.T) {
	for name, change := range map[string]func(*Request){"user": func(r *Request) { r.User = "bob" }, "queue": func(r *Request) { r.Queue++ }} {
		r := openReader(t, Filter{})
		r.hub.OfferEnqueued(newEnqueued("k", "", nil))
		change(&r.Request)
		if b := r.read(); len(b.Messages) != 0 || b.Continues {
			t.Errorf("read with a different %s = %+v, want an empty batch from a new tap", name, b)
		}
	}
}

func TestTapExpiresWithLease(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		r := openReader(t, Filter{})
		for range 3 {
			time.Sleep(Lease - time.Second)
			if !r.read().Continues {
				t.Fatal("a tap expired although it was read")
			}
		}
		time.Sleep(Lease + time.Second)
		if r.hub.Active() {
			t.Error("the tap outlived its lease")
		}
		if r.read().Continues {
			t.Error("Continues = true after the tap expired, want false")
		}
		r.Close = true
		r.read()
		if r.hub.Active() {
			t.Error("the tap is open after its last read")
		}
	})
}

func TestTapsAreLimitedPerUserAndNode(t *testing.T) {
	h, opened := New(nil), map[string]int{}
	for i := range 2 * tapsMax {
		user := fmt.Sprint(i / (tapsPerUserMax + 1))
		if readErr(h.Read(Request{Owner: Owner{user, uint64(i)}})) == nil {
			opened[user]++
		}
	}
	if len(h.taps) != tapsMax || opened["0"] != tapsPerUserMax {
		t.Errorf("taps opened per user = %v, want them capped per user and per node", opened)
	}
}

// BenchmarkMessage measures the cost of one message of 1 KiB, including the reads that empty the tap.
func BenchmarkMessage(b *testing.B) {
	for _, c := range []struct {
		name string
		Filter
		closed, skipReads bool
	}{
		{name: "no tail", closed: true}, {name: "kept"}, {name: "skipped", skipReads: true},
		{name: "other key", Filter: Filter{Pattern: "#.us"}}, {name: "other text", Filter: Filter{Text: "acme"}},
	} {
		b.Run(c.name, func(b *testing.B) {
			r, m := openReader(b, c.Filter), newEnqueued("order.paid.eu", strings.Repeat(`{"amount": 1234}`, 64), nil)
			r.Close = c.closed
			r.read()
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if r.hub.Active() {
					r.hub.OfferEnqueued(m)
					if i%batchMax == 0 && !c.skipReads {
						r.read()
					}
				}
			}
		})
	}
}
