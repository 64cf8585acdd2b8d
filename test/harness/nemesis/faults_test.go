package nemesis

import (
	"errors"
	"net"
	"os"
	"testing"
	"time"
)

// TestAWallClockCanBeSet sets this process's, for a moment.
func TestAWallClockCanBeSet(t *testing.T) {
	const ahead = 5 * time.Hour
	before := time.Now()
	err := shiftClock(os.Getpid(), ahead)
	after := time.Now()
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip("clocks are set on Linux and amd64 only")
	}
	if err == nil {
		err = shiftClock(os.Getpid(), 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	if got := after.Round(0).Sub(before.Round(0)); got < ahead || got > ahead+time.Minute {
		t.Errorf("the time of day went on by %v, want %v", got, ahead)
	}
	if got := after.Sub(before); got > time.Minute {
		t.Errorf("timers went on by %v", got)
	}
	if got := time.Now().Round(0).Sub(before.Round(0)); got > time.Minute {
		t.Errorf("the clock is still %v ahead", got)
	}
}

func TestLinksCutAndHeal(t *testing.T) {
	n := newNetwork(t, 2)
	there := n.echoTo(Clients, 1)
	answers := func() bool {
		_ = there.SetDeadline(time.Now().Add(time.Second))
		return echoed(there) == nil
	}
	if !answers() {
		t.Error("no echo over a whole link")
	}
	n.set(map[Link]Verdict{{From: Clients, To: 1}: Dropped})
	if answers() {
		t.Error("an echo over a link that is cut")
	}
	n.set(map[Link]Verdict{{From: Clients, To: 1}: Refused})
	if _, err := net.DialTimeout("tcp", n.address(1)+":"+echoPort, time.Second); err == nil || os.IsTimeout(err) {
		t.Errorf("a link that refuses: %v", err)
	}
	n.heal()
	if fresh := n.echoTo(Clients, 1); echoed(fresh) != nil {
		t.Error("no echo over a link that was healed")
	}
}

// The kernel says when it sends again, and what was under way arrives then, not before.
func TestAfterACutClientsWaitForTCP(t *testing.T) {
	n := newNetwork(t, 1)
	there := n.echoTo(Clients, 1)
	if err := echoed(there); err != nil {
		t.Fatal(err)
	}
	n.set(map[Link]Verdict{{From: Clients, To: 1}: Dropped})
	_ = there.SetDeadline(time.Now().Add(time.Second))
	if err := echoed(there); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("an echo over a link that is cut: %v", err)
	}
	n.heal()
	resumes := n.resumes(1)
	if wait := time.Until(resumes); wait < 100*time.Millisecond {
		t.Fatalf("TCP sends again in %s", wait)
	}
	_ = there.SetDeadline(resumes.Add(10 * time.Second))
	if _, err := there.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if early := time.Until(resumes); early > 20*time.Millisecond {
		t.Errorf("the echo came %s before TCP was to send again", early)
	}
}

func TestSlowLinksKeepFramesBetweenNodesOnly(t *testing.T) {
	const each = 10 * time.Millisecond // on the way from a node to the bridge, and from there to one
	n := newNetwork(t, 2)
	between, client := n.echoTo(2, 1), n.echoTo(Clients, 2)
	for i := 1; i <= 2; i++ {
		w, err := n.lay(i, delay{least: each})
		if err != nil {
			t.Skipf("no delays on this machine: %v", err)
		}
		defer n.lift(i, w)
	}
	took := func(conn net.Conn) (least time.Duration) {
		least = time.Minute
		for range 10 {
			began := time.Now()
			if err := echoed(conn); err != nil {
				t.Fatal(err)
			}
			least = min(least, time.Since(began))
		}
		return least
	}
	if got := took(between); got < 4*each || got > 8*each {
		t.Errorf("an echo between nodes takes %v, want %v", got, 4*each)
	}
	if got := took(client); got > 2*each {
		t.Errorf("an echo to a client takes %v, and should not be kept", got)
	}
}
