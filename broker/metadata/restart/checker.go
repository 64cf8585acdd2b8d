// Package restart checks that the Raft groups match after a stop of all nodes, because their disks may have been
// restored from different instants.
//
// A process starts no leader for a group until it knows that the group was checked. It learns that from any other
// running process, so only a stop of all nodes causes a check. The metadata leader makes it. A group without a leader
// is checked when it has one.
package restart

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/fsm/dependency"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

const (
	// electionWait is how long the check waits for the leader of a group whose majority is running.
	electionWait = 5 * time.Second
	// A process polls quickly while it starts, and slowly if a majority or the operator keeps it waiting.
	quickPoll   = 20 * time.Millisecond
	slowPoll    = 200 * time.Millisecond
	callTimeout = 500 * time.Millisecond
)

// stage is how far the check has come.
type stage uint8

const (
	stageStarted  stage = iota
	stageSkipped        // the metadata have applied meta.Skip
	stageDecided        // the groups that have a leader were compared
	stageComplete       // all present and future groups count as checked
)

// Options are the dependencies of a Checker.
type Options struct {
	Peers *peer.Peers
	Meta  *metadata.Replica
	Log   *slog.Logger
	// Reports describes each group that this node leads.
	Reports func() []GroupReport
	// Changed is called when IsChecked has become true for a group.
	Changed func()
	// RepeatPromotion activates a passive group of a primary.
	RepeatPromotion func(context.Context, *meta.View, mq.GroupID) error
}

// Checker is one process's part in the check. It is safe for concurrent use.
type Checker struct {
	Options
	decided      chan struct{} // closed at stageDecided
	waitingSince time.Time     // for elections; owned by Run

	mu      sync.Mutex
	stage   stage
	checked []mq.GroupID
}

// New returns a Checker for which no group is checked.
func New(o Options) *Checker { return &Checker{Options: o, decided: make(chan struct{})} }

// IsChecked reports whether a leader of g may act.
func (c *Checker) IsChecked(g mq.GroupID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stage == stageComplete || slices.Contains(c.checked, g)
}

// OwesSkip reports whether this node is about to propose meta.Skip. An earlier change could reuse a lost index.
func (c *Checker) OwesSkip() bool { return !c.hasReached(stageSkipped) && c.Meta.Leads() }

// AwaitDecision waits until the node may register, or ctx ends. The metadata then have any mismatch.
func (c *Checker) AwaitDecision(ctx context.Context) {
	select {
	case <-c.decided:
	case <-ctx.Done():
	}
}

func (c *Checker) hasReached(s stage) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stage >= s
}

func (c *Checker) advance(to stage, checked ...mq.GroupID) {
	c.mu.Lock()
	if c.stage < stageDecided && to >= stageDecided {
		close(c.decided)
	}
	changed := to > c.stage
	c.stage = max(c.stage, to)
	for _, g := range checked {
		if !slices.Contains(c.checked, g) {
			c.checked, changed = append(c.checked, g), true
		}
	}
	c.mu.Unlock()
	if changed {
		c.Changed()
	}
}

// Run returns when all groups are checked, or ctx ends. A disaster recovery must have finished.
func (c *Checker) Run(ctx context.Context) {
	began, logged := time.Now(), ""
	for ctx.Err() == nil {
		c.poll(ctx)
		if !c.hasReached(stageComplete) && c.Meta.Leads() {
			if err := c.check(ctx); err != nil {
				c.Log.Debug("the Raft groups could not be compared; retrying", "err", err)
			}
		}
		if v := c.Meta.View(); c.hasReached(stageDecided) && blocksLeaders(v) && v.Mismatch() != logged {
			logged = v.Mismatch()
			c.Log.Error("clients are refused, because the disks were restored from instants that do not match; run warren ctl accept_restore", "reason", logged)
		}
		if c.hasReached(stageComplete) {
			return
		}
		interval := quickPoll
		if time.Since(began) > electionWait {
			interval = slowPoll
		}
		select {
		case <-time.After(interval):
		case <-ctx.Done():
		}
	}
}

// checkedCall asks a node what it knows about the check.
var checkedCall = remote.New(peer.KindChecked, fields.Nothing, (*knowledge).layout)

type knowledge struct {
	lastRecovery uint64
	stage        stage
	checked      []mq.GroupID
	reports      []GroupReport
}

// GroupReport is what a leader reports of its group.
type GroupReport struct {
	Group mq.GroupID
	dependency.Report
}

func (k *knowledge) layout(c *fields.Codec) {
	c.Uint(&k.lastRecovery)
	c.UpTo(stageComplete, &k.stage)
	c.Uints(&k.checked)
	c.ToEnd(&k.reports, func(r *GroupReport, c *fields.Codec) {
		c.Uint(&r.Group)
		r.Report.Layout(c)
	})
}

// Register adds the handler of the other nodes' polls.
func (c *Checker) Register(t *peer.Handlers) { t.Add(checkedCall, c.serve) }

func (c *Checker) serve(a peer.Request, _ struct{}) {
	c.mu.Lock()
	k := knowledge{lastRecovery: c.Meta.View().LastRecovery(), stage: c.stage, checked: slices.Clone(c.checked)}
	c.mu.Unlock()

	k.reports = c.Reports()
	a.OK(checkedCall, k)
}

type reports map[mq.GroupID]dependency.Report

// poll adopts what the connected nodes know to be checked, and returns the reports of the groups that they lead.
func (c *Checker) poll(ctx context.Context) reports {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	nodes := append(c.Peers.Peers(), c.Peers.Self())
	responses := make([][]GroupReport, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() { responses[i] = c.ask(ctx, node) })
	}
	wg.Wait()
	all := reports{}
	for _, r := range slices.Concat(responses...) {
		all[r.Group] = r.Report
	}
	return all
}

// ask adopts what one node knows, and returns its reports.
func (c *Checker) ask(ctx context.Context, node mq.NodeID) []GroupReport {
	k, err := checkedCall.Send(ctx, c.Peers.ToNode(node), struct{}{})

	// A leader must know of a recovery before it assigns a ticket.
	if err == nil && c.Meta.View().LastRecovery() >= k.lastRecovery {
		c.advance(k.stage, k.checked...)
	}
	return k.reports
}
