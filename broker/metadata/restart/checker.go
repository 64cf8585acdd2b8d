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
	// AppendReports appends the ID and the dependency.Report of each group that this node leads.
	AppendReports func(dst []byte) []byte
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

// Serve serves peer.CallChecked.
//
//	response: uvarint last recovery | u8 stage | uvarint n | n x uvarint group | {uvarint group | report}*
func (c *Checker) Serve(a peer.Request) {
	c.mu.Lock()
	b := append(fields.AppendUint(nil, c.Meta.View().LastRecovery()), byte(c.stage))
	b = fields.AppendUint(b, uint64(len(c.checked)))
	for _, g := range c.checked {
		b = fields.AppendUint(b, uint64(g))
	}
	c.mu.Unlock()
	a.OK(c.AppendReports(b))
}

type reports map[mq.GroupID]dependency.Report

// poll adopts what the connected nodes know to be checked, and returns the reports of the groups that they lead.
func (c *Checker) poll(ctx context.Context) reports {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	nodes := append(c.Peers.Peers(), c.Peers.Self())
	responses := make([]fields.Reader, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() { responses[i] = c.ask(ctx, node) })
	}
	wg.Wait()
	all := reports{}
	for _, p := range responses {
		for p.More() {
			g, report := mq.GroupID(p.Uint()), dependency.ReadReport(&p)
			if p.Err() == nil {
				all[g] = report
			}
		}
	}
	return all
}

// ask adopts what one node knows, and returns the rest of its response.
func (c *Checker) ask(ctx context.Context, node mq.NodeID) fields.Reader {
	response, _ := c.Peers.Call(ctx, node, peer.CallChecked, nil) // an empty response fails to decode
	p := fields.Read(response)
	lastRecovery, reached := p.Uint(), stage(p.UpTo(uint64(stageComplete)))
	var checked []mq.GroupID
	for range p.Count() {
		checked = append(checked, mq.GroupID(p.Uint()))
	}
	// A leader must know of a recovery before it assigns a ticket.
	if p.Err() == nil && c.Meta.View().LastRecovery() >= lastRecovery {
		c.advance(reached, checked...)
	}
	return p
}
