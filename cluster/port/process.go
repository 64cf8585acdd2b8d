package port

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// A node is one process at a time. Its data directory is locked, but a copy of that,
// or of the machine, has the same id, and both processes would vote and acknowledge
// under one name. So each process draws a number, its run, and says it in hellos and
// in answers to them, in the bits above flagChecksums. A node that hears of another run
// than it knows asks the one that it knows, where that listens. A restarted node has
// another run as well, but then nobody answers for the old one.
const (
	incarnationShift = 1
	// peersMax bounds the nodes whose run is kept; who has no secret takes any id.
	peersMax = 1024
	// probeConnectTimeout and probeTimeout are what an earlier run has to take a connection,
	// and to say who it is. A restarted node waits so long if its old address is dead.
	probeConnectTimeout = 200 * time.Millisecond
	probeTimeout        = time.Second
	// duplicateMin is for how long a process must be told that it is the second one before
	// it believes that, and duplicateGapMax how far apart that may be said.
	duplicateMin    = time.Second
	duplicateGapMax = 10 * time.Second
)

// errDuplicate is what a process hears whose node runs already.
var errDuplicate = errors.New("another process with this node's identity is connected to the peer")

// Incarnation identifies one process of a node. It is 0 for a version that does not send it.
type Incarnation uint16

func incarnationOf(flags uint16) Incarnation { return Incarnation(flags >> incarnationShift) }

func (r Incarnation) flags() uint16 { return uint16(r)<<incarnationShift | flagChecksums }

// incarnationTable are the processes of the nodes that this one has met, and its own.
type incarnationTable struct {
	own   Incarnation
	fatal func(error) // ends this process

	mu    sync.Mutex
	known map[string]peerProcess
	// When a peer said last that this is the second process of its node, and since when
	// that is said.
	lastReport, firstReport time.Time
}

type peerProcess struct {
	incarnation Incarnation
	addr        string // where it listens
}

func newIncarnationTable(fatal func(error)) *incarnationTable {
	return &incarnationTable{own: Incarnation(1 + rand.IntN(1<<(16-incarnationShift)-1)), fatal: fatal, known: map[string]peerProcess{}}
}

func (r *incarnationTable) get(id string) peerProcess {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.known[id]
}

func (r *incarnationTable) set(id string, k peerProcess) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.known) >= peersMax {
		clear(r.known)
	}
	r.known[id] = k
}

// recordDuplicateReport notes that a peer takes this process for the second one of its node, and
// reports whether it is to be believed.
func (r *incarnationTable) recordDuplicateReport() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if now.Sub(r.lastReport) > duplicateGapMax {
		r.firstReport = now
	}
	r.lastReport = now
	return now.Sub(r.firstReport) >= duplicateMin
}

// IncarnationOf is the newest process of a node that is known.
func (p *Port) IncarnationOf(id string) Incarnation { return p.incarnations.get(id).incarnation }

// Own is this process.
func (p *Port) Own() Incarnation { return p.incarnations.own }

// IsCopy reports whether who answered with this node's id is another process.
func (p *Port) IsCopy(w Welcome) bool { return incarnationOf(w.flags) != p.incarnations.own }

// checkIncarnation refuses a run of a node while another one answers.
func (p *Port) checkIncarnation(ctx context.Context, id string, current Incarnation, addr string) error {
	before := p.incarnations.get(id)
	if current == 0 || current == before.incarnation {
		return nil
	}
	if before.incarnation != 0 && p.isAlive(ctx, id, before) {
		return fmt.Errorf("node %s is running at %s, and another process with the same node ID is listening at %s: "+
			"the machine or the data directory was probably copied", id, before.addr, addr)
	}
	p.incarnations.set(id, peerProcess{current, addr})
	return nil
}

// isAlive asks whether a run of a node is alive.
func (p *Port) isAlive(ctx context.Context, id string, k peerProcess) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	connect, connected := context.WithTimeout(ctx, probeConnectTimeout)
	defer connected()
	raw, err := p.open(connect, k.addr)
	if err != nil {
		return false
	}
	defer p.closeConn(raw)
	_, w, err := p.clientHandshake(ctx, raw, p.keyFor(id), id, RoleCall)
	return err == nil && incarnationOf(w.flags) == k.incarnation
}

// onDuplicateReport ends this process if a peer says, and has said for a while, that it is the
// second one of its node.
func (p *Port) onDuplicateReport(peer, addr string) {
	if !p.incarnations.recordDuplicateReport() {
		return
	}
	p.incarnations.fatal(fmt.Errorf("node %s is already running: node %s at %s is connected to another process with the same node ID. The machine or the data directory was probably copied. "+
		"To add a node, start this process with an empty data directory. To move the node here, stop the other process first", p.id.Get().ID, peer, addr))
}
