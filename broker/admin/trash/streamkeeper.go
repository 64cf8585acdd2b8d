package trash

import (
	"context"
	"sync"

	"warren/broker/stream/streamlog"
	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/mq"
)

// Streams changes streams in any group.
type Streams interface {
	// SendCommand submits a command of package stream, and AwaitCommands waits until those of a group are applied.
	SendCommand(g mq.GroupID, id mq.QueueID, command mq.Content) error
	AwaitCommands(ctx context.Context, g mq.GroupID) error
	// RescueStream appends chunks to a stream, in order, and each chunk of a source at most once.
	RescueStream(ctx context.Context, q *meta.Queue, source uint64, parts []stream.Part) (rescued int, err error)
}

// StreamGroup is this node's replica of a stream group.
type StreamGroup struct {
	ID mq.GroupID
	*streamlog.Replica
	Leads func() bool
}

// commandStream applies a command to a stream.
func (s *Service) commandStream(ctx context.Context, g mq.GroupID, id mq.QueueID, command mq.Content) error {
	if err := s.o.Streams.SendCommand(g, id, command); err != nil {
		return err
	}
	return s.o.Streams.AwaitCommands(ctx, g)
}

// streamKeeper does the work of the trash in the stream groups that this node leads.
type streamKeeper struct {
	*Service
	joins sync.WaitGroup

	mu      sync.Mutex
	joining map[joinKey]bool // each has a goroutine
}

func newStreamKeeper(s *Service) *streamKeeper {
	return &streamKeeper{Service: s, joining: map[joinKey]bool{}}
}

// tend erases the sets whose time has ended, and continues the undos that append messages. These end with ctx.
func (k *streamKeeper) tend(ctx context.Context) {
	for _, g := range k.o.StreamGroups() {
		if !g.Leads() {
			continue
		}

		if err := k.endSets(ctx, g); err != nil && ctx.Err() == nil {
			k.o.Log.Debug("could not erase old segments of streams", "group", uint64(g.ID), "err", err)
		}
		for _, key := range listJoins(k.o.Meta.View(), g) {
			k.startJoin(ctx, g, key)
		}
	}
}

type streamCommand struct {
	stream  mq.QueueID
	content mq.Content
}

func (k *streamKeeper) endSets(ctx context.Context, g StreamGroup) error {
	if len(k.listEndings(k.o.Meta.View(), g)) == 0 {
		return nil
	}

	// Current metadata may have a longer retention, or a destination that was restored.
	ctx, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()
	c, err := k.o.Meta.Current(ctx)
	if err != nil {
		return err
	}

	for _, command := range k.listEndings(c.View(), g) {
		if err := k.o.Streams.SendCommand(g.ID, command.stream, command.content); err != nil {
			return err
		}
	}
	return k.o.Streams.AwaitCommands(ctx, g.ID)
}

// listEndings returns the commands that erase expired sets, and stop the undos whose destination is deleted.
func (k *streamKeeper) listEndings(v *meta.View, g StreamGroup) (commands []streamCommand) {
	nowMs, retentionMs := k.o.NowMs(), v.TrashRetentionMs()
	g.InspectAll(func(id mq.QueueID, st *stream.Stream) {
		for _, set := range st.KeptSets() {
			switch {
			case set.IsJoining && v.IsDeleted(set.Join.Into):
				commands = append(commands, streamCommand{id, stream.StopJoin(set.Entry, set.Join.Into)})
			case set.IsJoining:
			case retentionMs == 0 || set.AtMs+retentionMs <= nowMs:
				commands = append(commands, streamCommand{id, stream.Erase(set.Entry, bool(spareUndos))})
			}
		}
	})
	return commands
}
