package standby

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

const (
	// A pause expires, so that a group continues if another leader or this node stalls. The timeout adapts to
	// the time that cuts take.
	pauseTimeoutMin = 100 * time.Millisecond
	pauseTimeoutMax = time.Second
	// pauseSpacing times the length of a pause passes before the next one, so a slow cluster is paused less often.
	pauseSpacing    = 20
	pauseSpacingMax = 8 * time.Second
	// viewsKept is the number of Views from which the next cuts can send changes instead of all definitions.
	viewsKept = 2 * standbysMax
)

var errPauseLost = errors.New("the primary's groups could not be captured together, because a leader changed or is slow")

// Cursor marks a moment in one replica of a group. With a cursor of another replica, all queues count as changed.
type Cursor struct{ Token, Generation uint64 }

func (c *Cursor) layout(codec *fields.Codec) { codec.Uint(&c.Token, &c.Generation) }

// cut describes the state of a primary at one instant.
type cut struct {
	Index       uint64 // of the metadata
	Incremental bool   // the definitions are the changes since request.Index
	Groups      []*groupCut
	// Spacing is the time until the next cut can begin. An earlier request waits, while its replication point ages.
	Spacing time.Duration `json:",omitempty"`
}

type groupCut struct {
	ID      mq.GroupID
	Cursor  Cursor
	Changed bool            `json:",omitempty"`
	Capture peer.CaptureRef `json:",omitzero"`
	Bytes   int64           `json:",omitempty"` // of all its messages, just before the cut

	viewIndex uint64
}

// cutter makes the cuts that this node is asked for, one at a time.
type cutter struct {
	peers      *peer.Peers
	meta       *metadata.Replica
	pausedTime atomic.Int64 // a time.Duration

	turn         chan struct{} // a lock for the fields below
	pauseTimeout time.Duration
	nextPauseAt  time.Time
	views        []*meta.View // of the latest cuts
}

func newCutter(peers *peer.Peers, m *metadata.Replica) *cutter {
	return &cutter{peers: peers, meta: m, turn: make(chan struct{}, 1), pauseTimeout: pauseTimeoutMin}
}

// PausedTime returns for how long this node's cuts have paused the cluster's groups.
func (s *Service) PausedTime() time.Duration { return time.Duration(s.cutter.pausedTime.Load()) }

// cut returns a cut and its definitions. before is the View by which the request was admitted.
func (c *cutter) cut(ctx context.Context, q *request, before *meta.View) (*cut, []byte, error) {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return nil, nil, errPauseLost
	}
	if err := sleep(ctx, time.Until(c.nextPauseAt)); err != nil {
		return nil, nil, errPauseLost
	}
	if err := c.prepareLineage(ctx, q); err != nil {
		return nil, nil, err
	}
	v, result := c.meta.View(), &cut{}
	for _, id := range groupsOf(v) {
		result.Groups = append(result.Groups, &groupCut{ID: id, Cursor: q.Cursors[id]})
	}
	// No group is paused until all leaders have responded. If none has changed, v completes the cut.
	err := inParallel(ctx, result.Groups, c.probe)
	if err == nil && slices.ContainsFunc(result.Groups, func(g *groupCut) bool { return g.Changed }) {
		v, err = c.captureTogether(ctx, q.Cluster, result.Groups)
	}
	if err != nil {
		return nil, nil, err
	}
	if len(v.Groups()) != len(result.Groups) || v.Level() != before.Level() || v.Site().Fence != before.Site().Fence || historyOf(v) != q.History {
		return nil, nil, errors.New("the primary's groups, level or role changed during the round")
	}
	if v.NeedsBranchName() {
		return nil, nil, errPauseLost
	}
	base := c.exchangeView(q.Index, v)
	if base != nil && base.Lineage().Position() != q.Position { // a restored cluster repeats its indexes
		base = nil
	}
	result.Index, result.Incremental = v.Index(), base != nil
	result.Spacing = max(0, time.Until(c.nextPauseAt))
	return result, meta.DefinitionChanges(base, v), nil
}

// exchangeView remembers v instead of the View at an index, and returns the latter or nil.
func (c *cutter) exchangeView(index uint64, v *meta.View) (base *meta.View) {
	i := slices.IndexFunc(c.views, func(v *meta.View) bool { return v.Index() == index })
	if i >= 0 {
		base = c.views[i]
		c.views = slices.Delete(c.views, i, i+1)
	} else if len(c.views) == viewsKept {
		c.views = slices.Delete(c.views, 0, 1)
	}
	c.views = append(c.views, v)
	return base
}

func (c *cutter) probe(ctx context.Context, g *groupCut) error {
	r, err := probeCall.Send(ctx, c.peers.ToLeader(peer.In(g.ID)), g.Cursor)
	g.Changed, g.Bytes = r.changed, r.bytes
	return err
}

// captureTogether captures and pauses each group, reads the metadata, and resumes the groups. If every pause
// has lasted until then, all captures show the instant of that read.
func (c *cutter) captureTogether(ctx context.Context, standby string, groups []*groupCut) (*meta.View, error) {
	began := time.Now()
	v, err := c.pauseAll(ctx, standby, groups)
	intact := c.resumeAll(ctx, groups)
	took := time.Since(began)
	c.pausedTime.Add(int64(min(took, c.pauseTimeout)))
	c.nextPauseAt = time.Now().Add(min(pauseSpacing*min(took, c.pauseTimeout), pauseSpacingMax))
	c.pauseTimeout = min(max(4*took, c.pauseTimeout*7/8, pauseTimeoutMin), pauseTimeoutMax)
	if err == nil && !intact {
		err = errPauseLost
	}
	return v, err
}

func (c *cutter) pauseAll(ctx context.Context, standby string, groups []*groupCut) (*meta.View, error) {
	ctx, cancel := context.WithTimeout(ctx, c.pauseTimeout)
	defer cancel()
	err := inParallel(ctx, groups, func(_ context.Context, g *groupCut) error { // each pause must be known, to be ended
		query := captureQuery{since: g.Cursor, pauseMs: c.pauseTimeout.Milliseconds(), standby: standby}
		r, err := captureCall.Send(ctx, c.peers.ToLeader(peer.In(g.ID)), query)
		g.Capture, g.Cursor, g.Changed, g.viewIndex = r.CaptureRef, r.cursor, r.changed, r.viewIndex
		return err
	})
	if err == nil {
		err = c.awaitMetadata(ctx, groups)
	}
	if err != nil && ctx.Err() != nil {
		err = errPauseLost
	}
	return c.meta.View(), err
}

// awaitMetadata waits for all metadata that a group may have acted on. A lease on the View is not enough,
// because groups act on changes that are not acknowledged yet.
func (c *cutter) awaitMetadata(ctx context.Context, groups []*groupCut) error {
	index, err := metadata.CallReadIndex.Send(ctx, c.peers.ToMetadata(), struct{}{})
	if err != nil {
		return err
	}
	for _, g := range groups {
		index = max(index, g.viewIndex)
	}
	return c.meta.Await(ctx, index)
}

func (c *cutter) resumeAll(ctx context.Context, groups []*groupCut) (intact bool) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pauseTimeoutMax)
	defer cancel()
	return inParallel(ctx, groups, func(_ context.Context, g *groupCut) error {
		if g.Capture.Number == 0 {
			return errPauseLost
		}
		_, err := resumeCall.Send(ctx, c.peers.ToNode(g.Capture.Node), g.Capture.Number)
		return err
	}) == nil
}
