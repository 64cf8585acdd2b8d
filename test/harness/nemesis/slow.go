package nemesis

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"sync"
	"time"
)

// Linux delays packets with netem, which not every kernel has. Here frames
// between a node and the others go through this process, which keeps them for a
// while: the node's port moves to a bridge of its own, and a wire joins that to
// the common one.

const (
	frameBytes  = 64 << 10
	wireFrames  = 4096 // under way in one direction; more are lost, as on a real one
	ipv4From    = 26   // octets before a frame's sender, with 14 of Ethernet
	ipv4To      = 30
	ipv4End     = 34
	etherIPv4At = 12
)

// delay is how long a frame is kept: at least, and how much longer at most.
type delay struct{ least, jitter time.Duration }

// frame is one that is under way.
type frame struct {
	octets []byte
	due    time.Time
}

// wire carries frames between two taps.
type wire struct {
	n       *network
	ends    [2]*os.File
	carries sync.WaitGroup
}

// lay makes the wire of a node.
func (n *network) lay(node int, d delay) (*wire, error) {
	w := &wire{n: n}
	near, far, own := n.name("near", node), n.name("far", node), n.name("own", node)
	for i, name := range []string{near, far} {
		tap, err := openTap(name)
		if err != nil {
			w.cut()
			return nil, fmt.Errorf("open tap %s: %w", name, err)
		}
		w.ends[i] = tap
	}
	n.ip("link add " + own + " type bridge")
	n.ip("link set " + own + " up")
	n.ip(fmt.Sprintf("link set %s master %s txqueuelen %d up", near, own, wireFrames))
	n.ip(fmt.Sprintf("link set %s master %s txqueuelen %d up", far, n.bridge(), wireFrames))
	n.ip("link set " + n.name("port", node) + " master " + own)
	w.carries.Go(func() { w.carry(w.ends[0], w.ends[1], d) })
	w.carries.Go(func() { w.carry(w.ends[1], w.ends[0], d) })
	return w, nil
}

// lift takes the wire of a node away.
func (n *network) lift(node int, w *wire) {
	n.ip("link set " + n.name("port", node) + " master " + n.bridge())
	w.cut()
	n.ip("link del " + n.name("own", node))
}

// cut ends a wire; its taps go with their files.
func (w *wire) cut() {
	for _, end := range w.ends {
		if end != nil {
			end.Close()
		}
	}
	w.carries.Wait()
}

// carry takes frames from one end to the other, in their order, until the wire
// is cut. What clients send and get is not kept.
func (w *wire) carry(from, to *os.File, d delay) {
	late := make(chan frame, wireFrames)
	var delivering sync.WaitGroup
	delivering.Go(func() {
		timer := time.NewTimer(time.Hour)
		defer timer.Stop()
		for f := range late {
			if left := time.Until(f.due); left > 0 {
				timer.Reset(left)
				<-timer.C
			}
			_, _ = to.Write(f.octets) // the wire may be cut by now
		}
	})
	defer delivering.Wait()
	defer close(late)
	last := time.Time{}
	for buffer := make([]byte, frameBytes); ; {
		size, err := from.Read(buffer)
		if err != nil {
			return
		}
		octets := append([]byte(nil), buffer[:size]...)
		if !w.n.betweenNodes(octets) {
			_, _ = to.Write(octets)
			continue
		}
		due := time.Now().Add(d.least + time.Duration(rand.Int64N(int64(d.jitter)+1)))
		if due.Before(last) {
			due = last
		}
		last = due
		select {
		case late <- frame{octets, due}:
		default:
		}
	}
}

// betweenNodes tells whether a frame has IPv4 and no client at either end.
func (n *network) betweenNodes(octets []byte) bool {
	if len(octets) < ipv4End || octets[etherIPv4At] != 8 || octets[etherIPv4At+1] != 0 {
		return false
	}
	clients := netip.MustParseAddr(n.address(Clients)).As4()
	return [4]byte(octets[ipv4From:ipv4To]) != clients && [4]byte(octets[ipv4To:ipv4End]) != clients
}

// slow keeps everything between nodes for a while, and returns what ends that.
func (b *Burrow) slow(d delay) (whole func()) {
	b.t.Helper()
	b.far = true
	b.note("each node is %v to %v away from the bridge", d.least, d.least+d.jitter)
	wires := make([]*wire, b.n+1)
	for i := 1; i <= b.n; i++ {
		w, err := b.net.lay(i, d)
		if err != nil {
			b.t.Skipf("no delays on this machine: %v", err)
		}
		wires[i] = w
	}
	return func() {
		for i := 1; i <= b.n; i++ {
			b.net.lift(i, wires[i])
		}
		b.far = false
		b.note("the network is fast again")
	}
}

// distance is that between sites: up to 80 ms there and back. Above that the
// clients here publish more large messages than the links take.
func distance(rnd *rand.Rand) delay { return delay{some(rnd, 1, 10), some(rnd, 0, 10)} }

// slowness is all links, as between sites.
func slowness(r *Run, rnd *rand.Rand) {
	defer r.slow(distance(rnd))()
	r.Pause(some(rnd, 7000, 12000))
}

// slowIsolation cuts one node off where all links are slow.
func slowIsolation(r *Run, rnd *rand.Rand) {
	defer r.slow(distance(rnd))()
	r.Pause(2 * time.Second)
	isolation(wall(rnd), 5000, 9000)(r, rnd)
	r.heal()
	r.Pause(3 * time.Second)
}
