package trash

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/browse"
	"warren/broker/metadata"
	"warren/broker/outbox/blocking"
	"warren/broker/peer"
	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/mq"
)

const (
	// concurrentCalls limits the requests that one command has in flight.
	concurrentCalls = 32
	// The pause between two looks at a recall doubles from pollMin to pollMax.
	pollMin, pollMax = 5 * time.Millisecond, 250 * time.Millisecond
)

// Group is this node's replica of a group.
type Group interface {
	// HasExpired reports whether this node leads the group, and the time of some kept messages seems to have ended.
	HasExpired() bool
	// EraseExpired proposes to erase those messages, if this node leads the group.
	EraseExpired(meta.Current)
	// BodyBytes returns the size of all messages, and KeptBytes that of the kept ones.
	BodyBytes() int64
	KeptBytes() int64
	// OldestKept returns the kept messages that give way first, in that order, until they have the given size. It needs
	// no leader.
	OldestKept(v *meta.View, order Order, bytes int64) []Portion
	// NewestLargeMs returns the time of the newest entry that has LargeBytes in this group, and can give way, or 0.
	NewestLargeMs(v *meta.View) int64
}

// Options are the dependencies of a Service.
type Options struct {
	Peers    *peer.Peers
	Meta     *metadata.Replica
	Operator *topology.Operator
	NowMs    func() int64
	Log      *slog.Logger
	Groups   func() []Group // this node's replicas
	Quotas   func() map[string]blocking.Quota
	Browse   func(context.Context, *meta.Queue, browse.Query) (browse.Page, error)
	// CheckRoom is blocking.Table.CheckRoom.
	CheckRoom func(mq.QueueID, mq.GroupID, int64) error
	// LowOnMemory reports whether any node has a memory alarm.
	LowOnMemory func() bool
	// Erased, if set, is told what this node has had erased before its time. It must not block.
	Erased func(Erasure)

	Streams      Streams
	StreamGroups func() []StreamGroup
}

// Service serves one node's commands about kept messages. It is safe for concurrent use.
type Service struct {
	o       Options
	gaveWay atomic.Uint64
}

// New returns a Service. The node must run its EraseExpired.
func New(o Options) *Service { return &Service{o: o} }

// current returns current metadata.
func (s *Service) current(ctx context.Context) (*meta.View, error) {
	c, err := s.o.Meta.Current(ctx)
	if err != nil {
		return nil, err
	}
	return c.View(), nil
}

// ask sends a request about a queue to its leader. group is where the queue is if it has been deleted.
func (s *Service) ask(ctx context.Context, id mq.QueueID, group mq.GroupID, r Request) (Report, error) {
	locate := func() mq.GroupID {
		v := s.o.Meta.View()
		if q := v.QueueByID(id); q != nil {
			return q.Group
		}
		if deletion := v.DeletionOf(id); deletion != nil {
			return deletion.Queue(id).Group
		}
		return group
	}

	r.Index = s.o.Meta.View().Index()
	return ReportCalls[r.Action].Send(ctx, s.o.Peers.ToQueue(id, locate, nil), r)
}

// forEach calls f for the indexes below n, some at a time, and returns the error of the lowest that fails.
func forEach(n int, f func(i int) error) error {
	errs := make([]error, n)
	slots := make(chan struct{}, concurrentCalls)

	var calls sync.WaitGroup
	for i := range n {
		slots <- struct{}{}
		calls.Go(func() {
			errs[i] = f(i)
			<-slots
		})
	}
	calls.Wait()

	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// ErrStillRunning is the error of a wait that has ended before the undo or the replay. That continues by itself.
var ErrStillRunning = errors.New("the messages are still being sent")

// poll calls check until it reports the end or fails. If ctx ends first, the result is ErrStillRunning.
func poll(ctx context.Context, check func() (ended bool, err error)) error {
	for pause := pollMin; ; pause = min(2*pause, pollMax) {
		ended, err := check()
		switch {
		case ended && err == nil:
			return nil
		case ctx.Err() != nil:
			return ErrStillRunning
		case err != nil:
			return err
		}

		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ErrStillRunning
		}
	}
}
