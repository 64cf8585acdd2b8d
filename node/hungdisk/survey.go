package hungdisk

import (
	"context"
	"sync"
	"time"

	"warren/cluster/await"
	"warren/cluster/rpc"
	"warren/node/peers"
)

const (
	probeInterval = 250 * time.Millisecond
	// callTimeout leaves a probe that takes all of its time half a second for the network.
	callTimeout = probeTimeout + 500*time.Millisecond
)

// survey probes the disks of the peers during one stall. Each peer has its own goroutine, so that a silent one does not
// delay the results of the others.
type survey struct {
	peers  peers.Transport
	ctx    context.Context
	cancel context.CancelFunc
	probes sync.WaitGroup

	mu    sync.Mutex
	disks map[string]streak // by node ID; never has this node
}

// streak is a series of probes with the same result. A peer that has not responded counts as stalled.
type streak struct {
	state       diskState
	first, last time.Time
}

func newSurvey(ctx context.Context, t peers.Transport) *survey {
	ctx, cancel := context.WithCancel(ctx)
	return &survey{peers: t, ctx: ctx, cancel: cancel, disks: map[string]streak{}}
}

func (s *survey) close() {
	s.cancel()
	s.probes.Wait()
}

func (s *survey) addConnectedPeers() {
	connected := s.peers.Peers()

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range connected {
		if _, isProbed := s.disks[id]; !isProbed {
			s.disks[id] = streak{state: diskStalled}
			s.probes.Go(func() { s.probeUntilClosed(id) })
		}
	}
}

func (s *survey) probeUntilClosed(id string) {
	for s.ctx.Err() == nil {
		s.record(id, s.probe(id))
		await.For(s.ctx, probeInterval)
	}
}

func (s *survey) probe(id string) diskState {
	ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
	defer cancel()
	state, err := probeCall.Send(ctx, rpc.To(s.peers, id), struct{}{})
	if err != nil {
		return diskStalled
	}
	return state
}

func (s *survey) record(id string, state diskState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, d := time.Now(), s.disks[id]
	if d.state != state {
		d = streak{state: state, first: now}
	}
	d.last = now
	s.disks[id] = d
}

// mayWork reports whether a peer responds, and is not known to be stalled. That is enough to offer it a leadership,
// which it can win only with a working disk.
func (s *survey) mayWork(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := s.disks[id].state
	return state == diskWorks || state == diskUnknown
}

// workedFor returns for how long a peer's disk has passed every probe.
func (s *survey) workedFor(id string) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.disks[id]
	if d.state != diskWorks {
		return 0
	}
	return d.last.Sub(d.first)
}
