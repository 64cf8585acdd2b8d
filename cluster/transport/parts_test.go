package transport

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/rpc"
)

func TestLargeAppendIsSplit(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		const limit = partBytesMax
		for _, c := range []struct {
			name            string
			bytes           []int
			rejectedRequest int    // the request that the peer refuses
			want            string // per request: its entries, the previous entry, and the commit index
		}{
			{"few", []int{10, 10, 10}, 0, "8-10 after 7/2, 10"},
			{"exactly the limit", []int{limit / 2, limit / 2}, 0, "8-9 after 7/2, 9"},
			{"one too many", []int{limit / 2, limit / 2, 1}, 0, "8-9 after 7/2, 9; 10-10 after 9/3, 10"},
			{"oversized entries", []int{5, limit + 1, 5, limit, 5}, 0,
				"8-8 after 7/2, 8; 9-9 after 8/3, 9; 10-10 after 9/3, 10; 11-11 after 10/3, 11; 12-12 after 11/3, 11"},
			{"the second is refused", []int{windowBytesMax, windowBytesMax, 1}, 2, "8-8 after 7/2, 8; 9-9 after 8/3, 9"},
		} {
			var got []string
			tr := newTransportWithPeer(t, func(q rpc.Request) {
				a, err := decodeAppend(q.Body)
				if err != nil {
					t.Error(err)
					return
				}
				got = append(got, fmt.Sprintf("%d-%d after %d/%d, %d", a.Entries[0].Index, a.Entries[len(a.Entries)-1].Index, a.PrevLogEntry, a.PrevLogTerm, a.LeaderCommitIndex))
				q.Respond(encodeAppendResponse(&raft.AppendEntriesResponse{Term: 3, Success: len(got) != c.rejectedRequest, LastLog: uint64(len(got))}), nil)
			})
			a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 2, LeaderCommitIndex: 11, Entries: entriesOf(c.bytes...)}
			var r raft.AppendEntriesResponse
			if err := tr.AppendEntries("", "peer", a, &r); err != nil {
				t.Fatalf("%s: %v", c.name, err)
			}
			if text := strings.Join(got, "; "); text != c.want {
				t.Errorf("%s: sent %s, want %s", c.name, text, c.want)
			}
			if r.Success != (c.rejectedRequest == 0) || r.LastLog != uint64(len(got)) {
				t.Errorf("%s: got %+v, want the last of %d responses", c.name, r, len(got))
			}
			if len(a.Entries) != len(c.bytes) || a.PrevLogEntry != 7 || a.LeaderCommitIndex != 11 {
				t.Errorf("%s: Raft's request was modified", c.name)
			}
		}
	})
}

const roundTrip = 50 * time.Millisecond

// distantPeer responds to each request after roundTrip. It needs a fake clock.
type distantPeer struct {
	*Transport
	// respond returns the response to the request with a number, from 1. If it is nil, each request is accepted.
	respond func(number int) ([]byte, error)

	mu           sync.Mutex
	arrivals     []string // for each request: its first entry, and the number of round trips before it
	bodyBytesMax int
}

func newDistantPeer(t *testing.T) *distantPeer {
	p := new(distantPeer)
	begin := time.Now()
	p.Transport = newTransportWithPeer(t, func(q rpc.Request) {
		a, err := decodeAppend(q.Body)
		if err != nil {
			t.Error(err)
			return
		}

		p.mu.Lock()
		defer p.mu.Unlock()
		p.arrivals = append(p.arrivals, fmt.Sprintf("%d@%d", a.Entries[0].Index, time.Since(begin)/roundTrip))
		p.bodyBytesMax = max(p.bodyBytesMax, len(q.Body))

		body, err := appendResponse(true), error(nil)
		if p.respond != nil {
			body, err = p.respond(len(p.arrivals))
		}
		if body != nil || err != nil {
			time.AfterFunc(roundTrip, func() { q.Respond(body, err) })
		}
	})
	return p
}

func appendResponse(success bool) []byte {
	return encodeAppendResponse(&raft.AppendEntriesResponse{Term: 3, Success: success})
}

// send sends count entries of one size, from index 8 on.
func (p *distantPeer) send(count, bytes int) (accepted bool, err error) {
	a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, PrevLogTerm: 2, Entries: entriesOf(slices.Repeat([]int{bytes}, count)...)}
	var r raft.AppendEntriesResponse
	err = p.AppendEntries("", "peer", a, &r)
	return err == nil && r.Success, err
}

func (p *distantPeer) checkArrivals(t *testing.T, want string) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if got := strings.Join(p.arrivals, " "); got != want {
		t.Errorf("the requests arrived as %s, want %s", got, want)
	}
}

func TestPartsFitPooledBuffers(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		p := newDistantPeer(t)
		const count = 256 // the most that Raft sends at once
		for _, bytes := range []int{partBytesMax / count, 64 << 10} {
			if accepted, err := p.send(count, bytes); !accepted {
				t.Fatalf("not accepted: %v", err)
			}
		}
		if p.bodyBytesMax > rpc.PooledBytesMax {
			t.Errorf("a request had %d bytes, want at most %d", p.bodyBytesMax, rpc.PooledBytesMax)
		}
	})
}

func TestWindowOfPartsTakesOneRoundTrip(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		p := newDistantPeer(t)
		if accepted, err := p.send(9, partBytesMax); !accepted {
			t.Fatalf("not accepted: %v", err)
		}
		p.checkArrivals(t, "8@0 9@0 10@0 11@0 12@1 13@1 14@1 15@1 16@2")
	})
}

// A follower that rejects the append time could accept the next part, so that part waits for the response.
func TestAppendTimeedPartIsSentAlone(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		p := newDistantPeer(t)
		p.SetPacer(&Pacer{AppendTime: func(uint64) time.Time { return time.Unix(1, 0) }})
		if accepted, err := p.send(3, partBytesMax); !accepted {
			t.Fatalf("not accepted: %v", err)
		}
		p.checkArrivals(t, "8@0 9@1 10@1")
	})
}

func TestSuccessOfLaterPartHidesNoFailure(t *testing.T) {
	for name, failure := range map[string]func() ([]byte, error){
		"rejection": func() ([]byte, error) { return appendResponse(false), nil },
		"error":     func() ([]byte, error) { return nil, errors.New("the log is full") },
	} {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			p := newDistantPeer(t)
			p.respond = func(number int) ([]byte, error) {
				if number == 2 {
					return failure()
				}
				return appendResponse(true), nil
			}
			if accepted, _ := p.send(3, partBytesMax); accepted {
				t.Errorf("%s: Raft saw a success", name)
			}
		})
	}
}

// The windows of other groups may be ahead on the connection, so the first part needs the time of a whole window.
func TestFirstPartHasTimeoutOfWindow(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		var requests atomic.Int32
		tr := newTransportWithPeer(t, func(q rpc.Request) {
			requests.Add(1)
			time.AfterFunc(dataTimeout(4*partBytesMax)-time.Second, func() { q.Respond(appendResponse(true), nil) })
		})

		a := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7, Entries: entriesOf(slices.Repeat([]int{partBytesMax}, 4)...)}
		err := tr.AppendEntries("", "peer", a, new(raft.AppendEntriesResponse))
		if err != nil || requests.Load() != 4 {
			t.Errorf("got %v after %d requests, want a success after 4", err, requests.Load())
		}
	})
}

func TestRetryResumesAtUnansweredPart(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		p := newDistantPeer(t)
		p.respond = func(number int) ([]byte, error) {
			if number == 2 {
				return nil, nil
			}
			return appendResponse(true), nil
		}
		if accepted, err := p.send(3, partBytesMax); !accepted {
			t.Fatalf("not accepted: %v", err)
		}

		retry := dataTimeout(3*partBytesMax) / roundTrip
		p.checkArrivals(t, fmt.Sprintf("8@0 9@0 10@0 9@%d 10@%[1]d", int(retry)))
	})
}
