// Package retention applies the arguments and policies of streams. On the node that leads a stream group, it
// writes each stream's segment size and filter size to the group's log, and trims the streams by size and
// age.
//
// Replicas cannot read these settings from the metadata themselves, because two replicas may have different
// Views when they apply the same log entry.
package retention

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/mq"
)

const (
	// maxCheckInterval is the longest time between two checks.
	maxCheckInterval = 10 * time.Second
	// minCheckInterval is the shortest time between two checks. It prevents small segments from causing a
	// check for each log entry.
	minCheckInterval = 100 * time.Millisecond
)

// Group is this node's replica of a stream group.
type Group interface {
	Leads() bool
	// Inspect calls f with a stream's state, which is nil before its first entry.
	Inspect(id mq.QueueID, f func(*stream.Stream))
	// Sealed signals that a segment was sealed.
	Sealed() <-chan struct{}
	// Send submits a command of package stream, without waiting.
	Send(id mq.QueueID, command mq.Content) error
	// AwaitSent waits until the commands are applied.
	AwaitSent(ctx context.Context) error
}

// Metadata is this node's replica of the metadata.
type Metadata interface {
	View() *meta.View
	Current(ctx context.Context) (meta.Current, error)
}

// Keeper checks the streams of one group while this node leads it.
type Keeper struct {
	id    mq.GroupID
	group Group
	meta  Metadata
	nowMs func() int64
	log   *slog.Logger
	wake  chan struct{}
	stop  context.CancelFunc
	done  chan struct{}
}

// Start returns a Keeper that runs until Stop.
func Start(id mq.GroupID, g Group, m Metadata, nowMs func() int64, log *slog.Logger) *Keeper {
	ctx, stop := context.WithCancel(context.Background())
	k := &Keeper{id: id, group: g, meta: m, nowMs: nowMs, log: log, wake: make(chan struct{}, 1), stop: stop, done: make(chan struct{})}
	go k.run(ctx)
	return k
}

// Wake causes a check, after a change of a stream's settings. It does not block.
func (k *Keeper) Wake() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// Stop ends the Keeper and waits for it.
func (k *Keeper) Stop() {
	k.stop()
	<-k.done
}

func (k *Keeper) run(ctx context.Context) {
	defer close(k.done)
	ticker := time.NewTicker(maxCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-k.wake:
		case <-k.group.Sealed():
		case <-ctx.Done():
			return
		}
		if err := k.checkStreams(ctx); err != nil && ctx.Err() == nil {
			k.log.Info("failed to apply the settings of streams; retrying later", "group", uint64(k.id), "err", err)
		}
		select {
		case <-time.After(minCheckInterval):
		case <-ctx.Done():
			return
		}
	}
}

// checkStreams sends the commands that are due.
//
// A trim is irreversible, so the order matters. The segments and the time are observed first, and the
// metadata are confirmed afterwards. A message is therefore never trimmed under a policy that was removed
// before the message was published. A trim names an offset, so it removes no additional messages if it is
// applied late or after this node has lost its leadership.
func (k *Keeper) checkStreams(ctx context.Context) error {
	if !k.group.Leads() || k.meta.View().IsPassive() {
		return nil
	}
	candidates := k.findCandidates()
	if len(candidates) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxCheckInterval)
	defer cancel()
	c, err := k.meta.Current(ctx)
	if err != nil {
		return err
	}
	for _, o := range candidates {
		if err := k.sendCommands(c, o); err != nil {
			return err
		}
	}
	return k.group.AwaitSent(ctx)
}

// findCandidates returns the streams that need a command according to this node's View, which may be old.
func (k *Keeper) findCandidates() (candidates []observation) {
	v, nowMs := k.meta.View(), k.nowMs()
	for q := range v.QueuesOf(k.id) {
		settings := arguments.OfStream(q)
		k.group.Inspect(q.ID, func(st *stream.Stream) {
			o := observe(q.ID, st, nowMs)
			if o.config != settings.Config || o.excessSegments(settings) > 0 || o.newPolicy(v, q) != nil {
				o.segments = slices.Clone(o.segments)
				candidates = append(candidates, o)
			}
		})
	}
	return candidates
}

func (k *Keeper) sendCommands(c meta.Current, o observation) error {
	q := c.View().QueueByID(o.id)
	if q == nil {
		return nil
	}
	settings := arguments.OfStream(q)
	if o.config != settings.Config {
		if err := k.group.Send(o.id, stream.Configure(settings.Config)); err != nil {
			return err
		}
	}
	if trim := o.trimCommand(o.excessSegments(settings), o.newPolicy(c.View(), q)); trim != nil {
		return k.group.Send(o.id, trim)
	}
	return nil
}

type observation struct {
	id       mq.QueueID
	nowMs    int64
	config   stream.Config
	segments []stream.Segment
	bytes    int64
	lastGap  *mq.StreamGap

	policySerial uint64
}

// observe shares the segments with st, which may be nil.
func observe(id mq.QueueID, st *stream.Stream, nowMs int64) observation {
	o := observation{id: id, nowMs: nowMs, config: stream.DefaultConfig}
	if st != nil {
		o.config, o.segments, o.bytes = st.Config(), st.Segments(), st.Stats().Bytes
		o.lastGap, o.policySerial = st.Stats().LastGap, st.PolicySerial()
	}
	return o
}

// CountExcess returns how many messages of a stream the given settings would remove.
func CountExcess(g Group, id mq.QueueID, s arguments.StreamSettings, nowMs int64) (messages uint64) {
	g.Inspect(id, func(st *stream.Stream) { messages = CountExcessAfterUndo(st, nil, s, nowMs) })
	return messages
}

// excessSegments returns how many of the oldest segments must be removed. As in RabbitMQ, the remaining
// segments must fit the size limit, a segment is as old as its newest message, and the last segment always
// stays.
func (o observation) excessSegments(s arguments.StreamSettings) (n int) {
	for bytes := o.bytes; n+o.newestSegments() < len(o.segments); n++ {
		tooLarge := s.MaxBytes >= 0 && bytes > s.MaxBytes
		tooOld := s.MaxAgeMs > 0 && o.nowMs-o.segments[n].LastMs > s.MaxAgeMs
		if !tooLarge && !tooOld {
			break
		}
		bytes -= o.segments[n].Bytes
	}
	return n
}

// newestSegments returns how many segments count as the last one. A gap seals a segment early, just when readers
// reconnect after a promotion. That segment stays for as long as it would have stayed open.
func (o observation) newestSegments() int {
	n := len(o.segments)
	followsGap := n > 1 && o.lastGap != nil && o.lastGap.To == o.segments[n-1].First
	if followsGap && o.segments[n-2].Bytes+o.segments[n-1].Bytes < o.config.SegmentBytes {
		return 2
	}
	return 1
}
