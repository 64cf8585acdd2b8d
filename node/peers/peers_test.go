package peers

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"warren/cluster/rpc"
	"warren/internal/remote"
	"warren/internal/simtime"
)

// loopbackTransport is a Transport with two peers: "up", served by the local handlers, and "down", which fails.
type loopbackTransport struct {
	// Wire records the requests to "up", each followed by its response.
	Wire     []string
	handlers [256]remote.Handler
}

func (*loopbackTransport) Peers() []string { return []string{"up", "down"} }

func (l *loopbackTransport) OnCall(kind uint8, h remote.Handler) { l.handlers[kind] = h }

// Call runs a handler. Calls to "up" must not overlap.
func (l *loopbackTransport) Call(ctx context.Context, peer string, kind uint8, request []byte) ([]byte, error) {
	if peer != "up" {
		return nil, errors.New("the peer is down")
	}
	response, err := l.handlers[kind](ctx, "caller", request)
	l.Wire = append(l.Wire, string(request), string(response))
	return response, err
}

func TestRequestNumbersAreStable(t *testing.T) {
	for i, kind := range []remote.Kind{Applied, Connections, CloseConnection, Channels, Consumers, NodeInfo, Trends, Ranking, Moves, CancelMove, Refusals, Expelled, Outside, Recovering} {
		if want := rpc.KindNode + remote.Kind(i); kind != want {
			t.Errorf("request %d has the number %d, want %d", i, kind, want)
		}
	}
}

func TestEncodingsAreStable(t *testing.T) {
	flag, raw, list := remote.JSON[struct{}, bool](1), remote.JSON[uint64, []byte](2), List[int](3)
	var l loopbackTransport
	flag.Handle(&l, func(_ context.Context, from string, _ struct{}) (bool, error) { return from == "caller", nil })
	raw.Handle(&l, func(_ context.Context, _ string, n uint64) ([]byte, error) { return []byte{byte(n)}, nil })
	list.Handle(&l, func(_ context.Context, f Filter) []int { return make([]int, len(f.Queue)) })
	_, err1 := flag.Send(t.Context(), rpc.To(&l, "up"), struct{}{})
	_, err2 := raw.Send(t.Context(), rpc.To(&l, "up"), 7)
	_, err3 := list.Fetch(t.Context(), &l, "up", Filter{})
	_, err4 := list.Fetch(t.Context(), &l, "up", Filter{VHost: "/", Queue: "q"})
	want := []string{`{}`, `true`, `7`, "\x07", `{}`, `{"items":null}`, `{"vhost":"/","queue":"q"}`, `{"items":[0]}`}
	if err := errors.Join(err1, err2, err3, err4); err != nil || !slices.Equal(l.Wire, want) {
		t.Errorf("sent %q with error %v, want %q", l.Wire, err, want)
	}
}

func TestListIsPagedAndOmitsFailedPeer(t *testing.T) {
	all := []string{strings.Repeat("x", 2*PageBytesMax)}
	for i := range 7 {
		all = append(all, strings.Repeat(strconv.Itoa(i), PageBytesMax/3))
	}
	const list = List[string](1)
	var l loopbackTransport
	var log strings.Builder
	list.Handle(&l, func(context.Context, Filter) []string { return all })
	got := list.AppendAll(t.Context(), Network{&l, slog.New(slog.NewTextHandler(&log, nil))}, []string{"own"}, Filter{})
	if !slices.Equal(got, append([]string{"own"}, all...)) {
		t.Errorf("got %d items, want this node's and %d more, in order", len(got), len(all))
	}
	if len(l.Wire) != 2*5 || l.Wire[4] != `{"after":3}` || !strings.HasSuffix(l.Wire[3], `"],"next":3}`) {
		t.Errorf("got the requests and responses %.20q, want pages of 1, 2, 2, 2 and 1 items", l.Wire)
	}
	if !strings.Contains(log.String(), "peer=down") {
		t.Errorf("the log does not name the failed peer: %s", &log)
	}
}

func TestListHandlerChecksRequest(t *testing.T) {
	var l loopbackTransport
	List[int](1).Handle(&l, func(context.Context, Filter) []int { return []int{1} })
	if _, err := l.Call(t.Context(), "up", 1, []byte(`{"after":`)); !errors.Is(err, remote.ErrMalformed) {
		t.Errorf("truncated request: got %v", err)
	}
	if b, err := l.Call(t.Context(), "up", 1, []byte(`{"after":9}`)); err != nil || string(b) != `{"items":null}` {
		t.Errorf("cursor beyond the end: got %s, %v", b, err)
	}
}

func TestRemainderOutlivesTheTimerOfAnEarlierOne(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var remainders Remainders[string, int]
		for request := range 2 {
			remainders.Keep("second page", []int{request})
			time.Sleep(remainderTTL * 3 / 4)
			got := remainders.Take("second page", func() []int { return nil })
			if !slices.Equal(got, []int{request}) {
				t.Errorf("request %d: got %v", request, got)
			}
		}
	})
}

func TestListIsBuiltOnceForAllPages(t *testing.T) { simtime.Test(t, testListIsBuiltOnce) }

func testListIsBuiltOnce(t *testing.T) {
	const list = List[string](1)
	var l loopbackTransport
	buildCount := 0
	list.Handle(&l, func(context.Context, Filter) []string {
		buildCount++
		return slices.Repeat([]string{strings.Repeat("x", PageBytesMax)}, 3)
	})
	for request := 1; request <= 2; request++ {
		if got, err := list.Fetch(t.Context(), &l, "up", Filter{}); err != nil || len(got) != 3 || buildCount != request {
			t.Fatalf("request %d: got %d items and %v, after building the list %d times", request, len(got), err, buildCount)
		}
	}
}

// freezingTransport is a loopbackTransport whose peer "down" is disconnected at a given time.
type freezingTransport struct {
	loopbackTransport
	disconnectAt time.Time
}

func (f *freezingTransport) Peers() []string {
	if time.Now().Before(f.disconnectAt) {
		return []string{"up", "down"}
	}
	return []string{"up"}
}

func TestCallAllWaitsOnlyForConnectedPeers(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const slow = 3 * time.Second
		start, results := time.Now(), map[string]error{}
		CallAll(&freezingTransport{disconnectAt: start.Add(time.Second)}, func(peer string) (bool, error) {
			if time.Sleep(slow); peer == "down" {
				<-t.Context().Done()
			}
			return true, nil
		}, func(peer string, _ bool, err error) { results[peer] = err })
		if took := time.Since(start); took != slow || !maps.Equal(results, map[string]error{"up": nil, "down": errDisconnected}) {
			t.Errorf("results = %v after %v, want the slow peer's result and an error for the other after %v", results, took, slow)
		}
	})
}
