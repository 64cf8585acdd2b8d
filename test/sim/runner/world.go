package runner

import (
	"fmt"
	"sync"
	"time"

	"warren/node/settings"
	"warren/test/harness/fault"
	"warren/test/sim/cluster"
	"warren/test/sim/network"
	"warren/test/sim/schedule"
	"warren/test/sim/situation"
	"warren/test/sim/timeline"
)

// World is the state that the workloads of a run share.
type World struct {
	Schedule *schedule.Schedule
	// Epoch is the zero point of the times in all histories.
	Epoch time.Time
	// Clusters is indexed by side, and set before SetUp. It is empty if the schedule has no clusters.
	Clusters []*cluster.Cluster
	// LinkHost returns the name of the node of a side that last connected for a link, or "".
	// The link workload sets it.
	LinkHost func(program, side int) string
	// QueueLeader returns the name of the node that leads a program's queue, or "". The queue workload sets it.
	QueueLeader func(program int, queue string) string

	mu   sync.Mutex // guards uses, and Faults while steps run
	uses []situation.Use
	// Faults is complete before Verify and does not change afterwards.
	Faults []Fault
	// Clocks is indexed by side, and set along with Faults.
	Clocks [2]timeline.Clocks
}

// Fault records an injected fault.
type Fault struct {
	Fault fault.Fault
	// From and To are relative to Epoch. A fault within a cluster lasts until the cluster is healthy again.
	From, To time.Duration
	Side     int
	// Between is set for a fault of the network between the clusters.
	Between bool
	// Node and LosesData are those of fault.Disturbance.
	Node      int
	LosesData bool
}

// NewWorld returns the world for one run of a schedule.
func NewWorld(s *schedule.Schedule) *World { return &World{Schedule: s, Epoch: time.Now()} }

// Now returns the time since Epoch.
func (w *World) Now() time.Duration { return time.Since(w.Epoch) }

// FaultsWithin returns the faults within the cluster of a side.
func (w *World) FaultsWithin(side int) (faults []Fault) {
	for _, f := range w.Faults {
		if f.Side == side && !f.Between {
			faults = append(faults, f)
		}
	}
	return faults
}

// NodeNumbers returns the numbers of a side's initial nodes and of the nodes that the schedule's faults may add.
// It must be called before the first step.
func (w *World) NodeNumbers(side int) (numbers []int) {
	c := w.Clusters[side]
	machines := c.Size()
	for _, f := range schedule.StepsOf[*schedule.Fault](w.Schedule) {
		if f.Side == side {
			machines += map[fault.Kind]int{fault.Grow: 1, fault.Forget: 1, fault.Recover: machines}[f.Fault.Kind]
		}
	}
	for i := range machines {
		numbers = append(numbers, c.Node(0)+i)
	}
	return numbers
}

func (w *World) startClusters(workloads map[schedule.Workload]Workload) (err error) {
	s := w.Schedule
	if len(s.Clusters) == 0 {
		return nil
	}
	var configs []cluster.Config
	for side, c := range s.Clusters {
		configs = append(configs, cluster.Config{
			Seed: uint64(len(s.Clusters))*s.Seed + uint64(side), Nodes: c.Nodes, Groups: c.Groups,
			Replicas: c.Replicas, Zones: c.Zones, Limits: c.Limits, ClockOffsets: c.ClockOffsets,
			Configure: func(cfg *settings.Config) {
				for _, workload := range workloads {
					workload.Configure(side, cfg)
				}
			},
		})
	}
	w.Clusters, err = cluster.StartAll(configs...)
	if err == nil && s.LatencyMs > 0 {
		w.Clusters[0].Impair(w.Clusters[0], network.Impairment{Latency: Milliseconds(s.LatencyMs)})
	}
	return err
}

// inject injects a fault and blocks until it is over.
func (w *World) inject(step *schedule.Fault) {
	if step.Op == schedule.Impair {
		w.impair(step)
		return
	}
	c, f := w.Clusters[step.Side], step.Fault
	var target string
	if step.AtHost && w.LinkHost != nil {
		target = w.LinkHost(step.Program, step.Side)
	} else if step.AtLeaderOf != "" && w.QueueLeader != nil {
		target = w.QueueLeader(step.Program, step.AtLeaderOf)
	}
	for i := range c.Size() {
		if c.Name(c.Node(i)) == target {
			f.Node = i
		}
	}
	c.Inject(f)
}

func (w *World) impair(step *schedule.Fault) {
	f, from, to := step.Fault, w.Clusters[step.Side], w.Clusters[1-step.Side]
	impairment := map[fault.Kind]network.Impairment{
		fault.OneWay: {Cut: true}, fault.HoldLink: {Held: true}, fault.SlowLinks: {Latency: f.Amount},
		fault.LossyLinks: {Loss: float64(f.Percent) / 100}, fault.ResetLinks: {Reset: float64(f.Percent) / 100},
	}[f.Kind]
	start := w.Now()
	defer from.Impair(to, impairment)()
	if f.All {
		defer to.Impair(from, impairment)()
	}
	time.Sleep(f.Lasts)
	if step.Reset {
		from.Reset(to)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.Faults = append(w.Faults, Fault{Fault: f, From: start, To: w.Now(), Side: step.Side, Between: true})
}

// heal waits until all clusters are healthy. It records their faults even if it fails.
func (w *World) heal() error {
	defer w.recordFaults()
	for side, c := range w.Clusters {
		if err := c.Heal(); err != nil {
			return fmt.Errorf("side %d: %w", side, err)
		}
	}
	return nil
}

func (w *World) recordFaults() {
	for side, c := range w.Clusters {
		w.Clocks[side] = timeline.JudgeClocks(c.ClockStates(w.Epoch))
		for _, d := range c.Disturbances() {
			f := Fault{Fault: d.Fault, From: d.From.Sub(w.Epoch), To: w.Now(), Side: side, Node: d.Node, LosesData: d.LosesData}
			if !d.To.IsZero() {
				f.To = d.To.Sub(w.Epoch)
			}
			w.Faults = append(w.Faults, f)
		}
	}
}
