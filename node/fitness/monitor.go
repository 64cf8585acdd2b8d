package fitness

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/cluster/await"
	"warren/cluster/rpc"
	"warren/internal/remote"
	"warren/internal/tick"
	"warren/management/api"
	"warren/node/clock"
	"warren/node/peers"
)

const (
	// probeInterval is the mean pause between two probes of a peer. The pauses vary, because probes at a fixed
	// interval could always fall between the stalls of a CPU quota.
	probeInterval = 500 * time.Millisecond
	probeTimeout  = 2 * time.Second
	judgeInterval = time.Second

	// transferInterval is how long a slow node keeps its groups after another has handed over its own. A load that
	// makes each leader slow would otherwise move through the cluster without a pause.
	transferInterval = time.Minute
)

var probeCall = remote.JSON[struct{}, report](peers.Fitness)

// Sources are the parts of a node that a Monitor observes.
type Sources struct {
	ID      string
	Peers   peers.Transport
	Observe func() Observation
	// Clock, if set, gets the peers' clocks from the probes.
	Clock *clock.Clock
	// LogWrites returns the number and the total time of the writes to the node's Raft logs.
	LogWrites func() (uint64, time.Duration)
	// DiskStalled, if set, reports whether a write is waiting for the node's disk at this moment.
	DiskStalled func() bool
	// CPUScarcity, if set, is settings.Config.CPUScarcity.
	CPUScarcity func() float64
}

// Monitor tracks the fitness of this node and of its connected peers. It is safe for concurrent use.
type Monitor struct {
	sources Sources
	log     *slog.Logger

	unfitVerdicts atomic.Uint64

	// The totals of LogWrites at the last call. Only Run uses them.
	writes    uint64
	writeTime time.Duration

	mu                    sync.Mutex
	peers                 map[string]*peer
	syncs                 window
	verdict               verdict
	service               serviceVerdict
	commits               map[uint64]uint64 // of the latest Observation
	handedOverAt          time.Time
	handedOverForMemoryAt time.Time
	cpuScarcity           float64 // a moving average
}

// peer is what this node knows about another. It outlives a connection, which a long stall ends.
type peer struct {
	probing    bool // a goroutine runs probeWhileConnected
	roundTrips window
	report     *report // nil until the peer has responded, and if its build sends none
}

// New returns a Monitor, and registers its handler. The cluster must not have started yet.
func New(sources Sources, log *slog.Logger) *Monitor {
	m := &Monitor{sources: sources, log: log, peers: map[string]*peer{}, syncs: newSyncWindow()}
	m.service.State = api.ServiceNone
	probeCall.Handle(sources.Peers, func(context.Context, string, struct{}) (report, error) {
		return m.reportForPeers(), nil
	})
	return m
}

// reportForPeers returns this node's report. A stalled disk counts in it at once, but leaves no verdict behind: no peer
// may hand a group to this node meanwhile, and the disks of all nodes may be paused alike.
func (m *Monitor) reportForPeers() report {
	m.mu.Lock()
	r := m.reportLocked(time.Now())
	m.mu.Unlock()

	if m.sources.Clock != nil {
		r.Clock = new(m.sources.Clock.Report())
	}
	if r.DiskStalled {
		r.Symptom, r.Unfit = api.UnfitSlowDisk, cmp.Or(r.Unfit, api.UnfitSlowDisk)
	}
	return r
}

// Run probes the peers and judges this node until ctx is done.
func (m *Monitor) Run(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	for tick.Wait(ctx, judgeInterval) {
		for _, id := range m.sources.Peers.Peers() {
			if p := m.beginProbing(id); p != nil {
				probes.Go(func() { m.probeWhileConnected(ctx, id, p) })
			}
		}
		m.sampleWrites()
		m.sampleCPU()
		o := m.sources.Observe()
		m.judgeFitness(&o)
		m.judgeService(&o)
	}
}

// beginProbing returns a peer's state, or nil if the peer is being probed already.
func (m *Monitor) beginProbing(id string) *peer {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.peers[id]
	if p == nil {
		p = &peer{roundTrips: newProbeWindow()}
		m.peers[id] = p
	}
	if p.probing {
		return nil
	}
	p.probing = true
	return p
}

func (m *Monitor) probeWhileConnected(ctx context.Context, id string, p *peer) {
	for ctx.Err() == nil && slices.Contains(m.sources.Peers.Peers(), id) {
		m.probe(ctx, id, p)
		await.For(ctx, probeInterval/2+rand.N(probeInterval))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	p.probing, p.report = false, nil
}

func (m *Monitor) probe(ctx context.Context, id string, p *peer) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	start := time.Now()
	r, err := probeCall.Send(ctx, rpc.To(m.sources.Peers, id), struct{}{})
	roundTrip := time.Since(start)
	if r.Clock != nil {
		m.sources.Clock.Observe(id, *r.Clock, start)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil && p.report != nil { // otherwise all nodes could leave their clients to one that has stopped serving since
		p.report.Service = ""
	}
	switch {
	case err == nil:
		p.report = &r
	case roundTrip < probeInterval: // a quick failure shows neither a stall nor the distance
		return
	}
	p.roundTrips.add(time.Now(), roundTrip)
}

func (m *Monitor) sampleWrites() {
	writes, writeTime := m.sources.LogWrites()
	// The totals fall when a replica closes.
	if writes > m.writes && writeTime >= m.writeTime {
		m.mu.Lock()
		m.syncs.add(time.Now(), (writeTime-m.writeTime)/time.Duration(writes-m.writes))
		m.mu.Unlock()
	}
	m.writes, m.writeTime = writes, writeTime
}

func (m *Monitor) judgeFitness(o *Observation) {
	symptom := o.symptom(m.sources.ID, m.reports())
	m.mu.Lock()
	before := m.verdict.unfit
	// A node on its own has no use for a verdict.
	if len(m.peers) > 0 {
		m.verdict.observe(time.Now(), symptom)
	}
	after := m.verdict.unfit
	m.mu.Unlock()

	switch after {
	case before:
	case "":
		m.log.Info("this node is fit to lead again")
	default:
		m.unfitVerdicts.Add(1)
		m.log.Warn("this node is unfit to lead; fitter nodes take over its groups", "reason", string(after))
	}
}

func (m *Monitor) reportLocked(now time.Time) report {
	r := report{
		Delays:              map[string]time.Duration{},
		DelayPeaks:          map[string]time.Duration{},
		CPUScarcity:         new(m.cpuScarcity),
		Symptom:             m.verdict.symptom,
		Unfit:               m.verdict.unfit,
		DiskStalled:         m.sources.DiskStalled != nil && m.sources.DiskStalled(),
		Service:             m.service.State,
		Commits:             m.commits,
		HandedOver:          now.Sub(m.handedOverAt) < transferInterval,
		HandedOverForMemory: now.Sub(m.handedOverForMemoryAt) < transferInterval,
	}
	if typical, known := m.syncs.median(now); known {
		r.Sync, r.SyncPeak = &typical.usual, typical.peak
	}
	for id, p := range m.peers {
		if delay, known := p.roundTrips.recurringDelay(now); known {
			r.Delays[id], r.DelayPeaks[id] = delay.usual, delay.peak
		}
	}
	return r
}

// reports returns the latest reports of this node and of its connected peers.
func (m *Monitor) reports() map[string]report {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[string]report{m.sources.ID: m.reportLocked(time.Now())}
	for id, p := range m.peers {
		if p.report != nil {
			all[id] = *p.report
		}
	}
	return all
}

// IsUnfit reports whether a node should receive no leaderships.
func (m *Monitor) IsUnfit(id string) bool { return m.reports()[id].Unfit != "" }

// UnfitVerdicts returns how often this node has been found unfit.
func (m *Monitor) UnfitVerdicts() uint64 { return m.unfitVerdicts.Load() }

// Describe returns this node's verdict, or nil if it is fit.
func (m *Monitor) Describe() *api.Unfit {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.verdict.unfit == "" {
		return nil
	}
	return &api.Unfit{Reason: m.verdict.unfit, Recovering: m.verdict.symptom == ""}
}

// LogWriteTime returns the typical time of this node's recent log writes, or 0 if it has hardly written.
func (m *Monitor) LogWriteTime() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	typical, _ := m.syncs.median(time.Now())
	return typical.usual
}

// Successors returns those of a group's voters to which this node should hand over the group. It returns none if
// the node should keep leading.
func (m *Monitor) Successors(voters []string) []string {
	return findSuccessors(m.sources.ID, voters, m.sources.Peers.Peers(), m.reports())
}

// RecordTransfer records that this node has transferred a leadership to one of its Successors.
func (m *Monitor) RecordTransfer() {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch m.verdict.unfit {
	case api.UnfitDiskAlarm: // it does not follow the leadership
	case api.UnfitMemoryAlarm:
		m.handedOverForMemoryAt = time.Now()
	default:
		m.handedOverAt = time.Now()
	}
}
