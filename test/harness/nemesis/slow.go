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
	n          *network
	ends       [2]*os.File
	forwarders sync.WaitGroup
}

// addWire makes the wire of a node.
func (n *network) addWire(node int, d delay) (*wire, error) {
	w := &wire{n: n}
	near, far, own := n.name("near", node), n.name("far", node), n.name("own", node)
	for i, name := range []string{near, far} {
		tap, err := openTap(name)
		if err != nil {
			w.close()
			return nil, fmt.Errorf("open tap %s: %w", name, err)
		}
		w.ends[i] = tap
	}
	n.ip("link add " + own + " type bridge")
	n.ip("link set " + own + " up")
	n.ip(fmt.Sprintf("link set %s master %s txqueuelen %d up", near, own, wireFrames))
	n.ip(fmt.Sprintf("link set %s master %s txqueuelen %d up", far, n.bridge(), wireFrames))
	n.ip("link set " + n.name("port", node) + " master " + own)
	w.forwarders.Go(func() { w.forward(w.ends[0], w.ends[1], d) })
	w.forwarders.Go(func() { w.forward(w.ends[1], w.ends[0], d) })
	return w, nil
}

// removeWire takes the wire of a node away.
func (n *network) removeWire(node int, w *wire) {
	n.ip("link set " + n.name("port", node) + " master " + n.bridge())
	w.close()
	n.ip("link del " + n.name("own", node))
}

// close ends a wire; its taps go with their files.
func (w *wire) close() {
	for _, end := range w.ends {
		if end != nil {
			end.Close()
		}
	}
	w.forwarders.Wait()
}

// forward takes frames from one end to the other, in their order, until the wire
// is cut. What clients send and get is not kept.
func (w *wire) forward(from, to *os.File, d delay) {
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

// delayLinks keeps everything between nodes for a while, and returns what ends that.
func (b *Burrow) delayLinks(d delay) (restore func()) {
	b.t.Helper()
	b.delayed = true
	b.record("each node is %v to %v away from the bridge", d.least, d.least+d.jitter)
	wires := make([]*wire, b.n+1)
	for i := 1; i <= b.n; i++ {
		w, err := b.net.addWire(i, d)
		if err != nil {
			b.t.Skipf("no delays on this machine: %v", err)
		}
		wires[i] = w
	}
	return func() {
		for i := 1; i <= b.n; i++ {
			b.net.removeWire(i, wires[i])
		}
		b.delayed = false
		b.record("the network is fast again")
	}
}

// randSiteDelay is that between sites: up to 80 ms there and back. Above that the
// clients here publish more large messages than the links take.
func randSiteDelay(rnd *rand.Rand) delay {
	return delay{randDuration(rnd, 1, 10), randDuration(rnd, 0, 10)}
}

// slowLinks is all links, as between sites.
func slowLinks(r *Run, rnd *rand.Rand) {
	defer r.delayLinks(randSiteDelay(rnd))()
	r.Pause(randDuration(rnd, 7000, 12000))
}

// slowIsolation cuts one node off where all links are slow.
func slowIsolation(r *Run, rnd *rand.Rand) {
	defer r.delayLinks(randSiteDelay(rnd))()
	r.Pause(2 * time.Second)
	isolation(randCut(rnd), 5000, 9000)(r, rnd)
	r.heal()
	r.Pause(3 * time.Second)
}
