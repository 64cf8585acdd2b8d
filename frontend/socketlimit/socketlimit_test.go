package socketlimit

import (
	"net"
	"testing"
	"time"

	"warren/internal/simtime"
)

const testAllowance = 64 << 20

// kernel is a Group on simulated sockets.
type kernel struct {
	*Group
	contents, limits map[*net.TCPConn]int
}

func newKernel() *kernel {
	k := &kernel{contents: map[*net.TCPConn]int{}, limits: map[*net.TCPConn]int{}}
	d := Receive()
	d.measure = func(c *net.TCPConn) int { return k.contents[c] }
	d.size = func(c *net.TCPConn) int { return k.limits[c] }
	d.limit = func(c *net.TCPConn, bytes int) func() {
		before := k.limits[c]
		k.limits[c] = bytes
		return func() { k.limits[c] = before }
	}
	k.Group = NewGroup(d, func() int64 { return testAllowance * spareDivisor })
	return k
}

// connect adds sockets that hold that many bytes each, and returns the last.
func (k *kernel) connect(sockets, bytes int) (last *net.TCPConn) {
	for range sockets {
		last = new(net.TCPConn)
		k.contents[last] = bytes
		k.Add(last, false).Observe(0)
	}
	return last
}

func TestIdleConnectionsLimitNoBusyOne(t *testing.T) {
	k := newKernel()
	for range 20_000 {
		k.Add(new(net.TCPConn), false)
	}
	busy := k.connect(1, 6<<20)
	k.Check()
	if k.limits[busy] != 0 || k.Engagements() != 0 {
		t.Errorf("the limit is %d, after %d engagements", k.limits[busy], k.Engagements())
	}
}

func TestBuffersStartSmallOnlyInACrowd(t *testing.T) {
	k := newKernel()
	first := k.Add(new(net.TCPConn), false)
	k.connect(2000, 0)
	last := k.Add(new(net.TCPConn), false)
	if k.limits[first.conn] != 0 || k.limits[last.conn] != 80<<10 {
		t.Errorf("the first limit is %d, and the last %d", k.limits[first.conn], k.limits[last.conn])
	}
}

func TestReceiveBufferShrinksAsItIsRead(t *testing.T) {
	k := newKernel()
	b := k.Add(new(net.TCPConn), false)
	k.limits[b.conn] = 200 << 10
	k.connect(1000, 100<<10)
	for _, wantKiB := range []int{200, 150, 128, 128} {
		if got := k.limits[b.conn] >> 10; got != wantKiB {
			t.Errorf("the size is %d KiB, want %d", got, wantKiB)
		}
		b.Consume(50 << 10)
	}
}

func TestBuffersThatFillInTurnLimitNobody(t *testing.T) {
	k := newKernel()
	for range 100 {
		k.connect(1, 6<<20)
		clear(k.contents)
	}
	if len(k.limits) != 0 {
		t.Errorf("%d sockets are limited", len(k.limits))
	}
}

func TestFullBuffersAreLimitedUntilTheyDrain(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		k := newKernel()
		early, fixed := k.connect(1, 0), k.Add(new(net.TCPConn), true)
		k.connect(200, 1<<20)
		late := k.connect(1, 0)
		expect := func(when string, want int) {
			if k.limits[early] != want || k.limits[late] != want || k.limits[fixed.conn] != 0 {
				t.Errorf("%s, the limits are %d, %d and %d; want %d twice, and 0", when, k.limits[early], k.limits[late], k.limits[fixed.conn], want)
			}
		}
		expect("before a regular check", 256<<10)
		time.Sleep(time.Hour)
		k.Check()
		expect("while they are full", 256<<10)
		clear(k.contents)
		time.Sleep(drainedTime)
		k.Check()
		expect("after they have drained", 0)
		if got := k.Engagements(); got != 1 {
			t.Errorf("%d engagements, want 1", got)
		}
	})
}
