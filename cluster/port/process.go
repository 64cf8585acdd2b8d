package port

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// Only one process may run as a given node. The data directory is locked, but a copy of the directory or of
// the machine has the same id, and both processes would vote and acknowledge under that id. To detect this,
// each process picks a random Incarnation, and sends it in hellos and their responses, in the bits above
// flagChecksums. A node that sees a new incarnation of a peer probes the previously known incarnation at its
// address. If that responds, the new process is a duplicate; otherwise the peer has restarted.
const (
	incarnationShift = 1
	// peersMax limits the tables of peers, because a peer without a secret can claim any id.
	peersMax = 1024
	// probeConnectTimeout and probeTimeout limit how long an earlier incarnation may take to accept a
	// connection and to identify itself. A restarted node waits this long if its old address is dead.
	probeConnectTimeout = 200 * time.Millisecond
	probeTimeout        = time.Second
	// A process concludes that it is a duplicate once peers have kept reporting so for duplicateMin, with at
	// most duplicateGapMax between two reports.
	duplicateMin    = time.Second
	duplicateGapMax = 10 * time.Second
)

// errDuplicate is returned to a process whose node is already running.
var errDuplicate = errors.New("another process with this node's identity is connected to the peer")

// Incarnation identifies one process of a node. It is 0 for a dialer without a port.
type Incarnation uint16

func incarnationOf(flags uint16) Incarnation { return Incarnation(flags >> incarnationShift) }

func (r Incarnation) flags() uint16 { return uint16(r)<<incarnationShift | flagChecksums }

// incarnationTable holds the incarnations of this node and its peers.
type incarnationTable struct {
	own   Incarnation
	fatal func(error) // exits this process

	mu     sync.Mutex
	byNode map[string]peerProcess
	// The latest and the first of the consecutive reports that this process is a duplicate.
	lastReport, firstReport time.Time
}

type peerProcess struct {
	incarnation Incarnation
	addr        string
}

func newIncarnationTable(fatal func(error)) *incarnationTable {
	return &incarnationTable{own: Incarnation(1 + rand.IntN(1<<(16-incarnationShift)-1)), fatal: fatal, byNode: map[string]peerProcess{}}
}

func (r *incarnationTable) get(id string) peerProcess {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byNode[id]
}

func (r *incarnationTable) set(id string, k peerProcess) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.byNode) >= peersMax {
		clear(r.byNode)
	}
	r.byNode[id] = k
}

// recordDuplicateReport records a report that this process is a duplicate, and returns true if such reports
// have lasted for duplicateMin.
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

// IncarnationOf returns the newest known incarnation of a node.
func (p *Port) IncarnationOf(id string) Incarnation { return p.incarnations.get(id).incarnation }

// OwnIncarnation returns the incarnation of this process.
func (p *Port) OwnIncarnation() Incarnation { return p.incarnations.own }

// IsCopy reports whether a response with this node's id came from another process.
func (p *Port) IsCopy(w HelloResponse) bool { return incarnationOf(w.flags) != p.incarnations.own }

// checkIncarnation refuses a new incarnation of a node while the known one still responds.
func (p *Port) checkIncarnation(ctx context.Context, id string, current Incarnation, addr string) error {
	previous := p.incarnations.get(id)
	if current == 0 || current == previous.incarnation {
		return nil
	}
	if previous.incarnation != 0 && p.isAlive(ctx, id, previous) {
		return fmt.Errorf("node %s is running at %s, and another process with the same node ID is listening at %s: "+
			"the machine or the data directory was probably copied", id, previous.addr, addr)
	}
	p.incarnations.set(id, peerProcess{current, addr})
	return nil
}

// isAlive probes whether a known incarnation of a node is running.
func (p *Port) isAlive(ctx context.Context, id string, k peerProcess) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	connectCtx, cancelConnect := context.WithTimeout(ctx, probeConnectTimeout)
	defer cancelConnect()
	raw, err := p.dialTracked(connectCtx, k.addr)
	if err != nil {
		return false
	}
	defer p.closeConn(raw)
	_, w, err := p.clientHandshake(ctx, raw, p.keyFor(id), id, RoleCall)
	return err == nil && incarnationOf(w.flags) == k.incarnation
}

// onDuplicateReport exits this process if peers have reported for long enough that it is a duplicate.
func (p *Port) onDuplicateReport(peer, addr string) {
	if !p.incarnations.recordDuplicateReport() {
		return
	}
	p.incarnations.fatal(fmt.Errorf("node %s is already running: node %s at %s is connected to another process with the same node ID. The machine or the data directory was probably copied. "+
		"To add a node, start this process with an empty data directory. To move the node here, stop the other process first", p.id.Get().ID, peer, addr))
}
