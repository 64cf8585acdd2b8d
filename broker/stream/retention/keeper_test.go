package retention

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/mq"
)

// fixture is a group with one stream, whose segments have one message each. It implements Group and Metadata.
type fixture struct {
	t            *testing.T
	keeper       Keeper
	metadata     *meta.State
	streams      *stream.State
	id           mq.QueueID
	index        uint64
	nowMs        int64
	isFollower   bool
	currentCalls int
	onCurrent    func() error // runs during each call of Current
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, metadata: meta.New(), streams: stream.New(), onCurrent: func() error { return nil }}
	f.keeper = Keeper{id: mq.FirstStreamGroup, group: f, meta: f, nowMs: func() int64 { return f.nowMs }, log: slog.Default()}
	f.applyOp(meta.VHostPut{Name: "/"})
	f.applyOp(meta.StreamGroupAdd{ID: mq.FirstStreamGroup, Replicas: []mq.NodeID{"n"}})
	f.applyOp(meta.QueueDeclare{VHost: "/", Name: "s", Durable: true, Group: mq.FirstStreamGroup, Args: mq.Table{
		{Key: "x-queue-type", Value: "stream"}, {Key: "x-stream-max-segment-size-bytes", Value: int64(1)},
	}})
	f.id = f.View().Queue("/", "s").ID
	f.runKeeper()
	return f
}

func (f *fixture) applyOp(op meta.Op) {
	f.index++
	if r, _, err := f.metadata.Apply(f.index, 1, meta.AppendEntry(nil, 1, 0, op)); err != nil || r[0].Err != nil {
		f.t.Fatal(err, r)
	}
}

func (f *fixture) setPolicy(key string, value any) {
	f.applyOp(meta.PolicySet{Policy: meta.Policy{VHost: "/", Name: "p", ApplyTo: meta.ApplyToStreams, Definition: mq.Table{{Key: key, Value: value}}}})
}

func (f *fixture) nextEntry() stream.LogEntry {
	f.index++
	return stream.LogEntry{Term: 1, Index: f.index, NowMs: f.nowMs}
}

// publish appends count messages, one second apart.
func (f *fixture) publish(count int) {
	for range count {
		f.streams.Add(f.nextEntry(), f.id, append(mq.ContentIn(nil, "", "", nil), "body"...), new(stream.Effects))
		f.nowMs += 1000
	}
}

func (f *fixture) runKeeper() { _ = f.keeper.checkStreams(f.t.Context()) }

func (f *fixture) checkFirstOffset(want uint64) {
	f.t.Helper()
	f.runKeeper()
	if f.streams.Stream(f.id).Stats().First != want {
		f.t.Errorf("stats = %+v, want first offset %d", f.streams.Stream(f.id).Stats(), want)
	}
}

func (f *fixture) Leads() bool                                    { return !f.isFollower }
func (f *fixture) Inspect(id mq.QueueID, do func(*stream.Stream)) { do(f.streams.Stream(id)) }
func (f *fixture) Sealed() <-chan struct{}                        { return nil }
func (f *fixture) AwaitSent(context.Context) error                { return nil }
func (f *fixture) View() *meta.View                               { return f.metadata.View() }

func (f *fixture) Send(id mq.QueueID, command mq.Content) error {
	return f.streams.Command(f.nextEntry(), id, command, new(stream.Effects))
}

func (f *fixture) Current(context.Context) (meta.Current, error) {
	f.currentCalls++
	err := f.onCurrent()
	return meta.Certify(f.View()), err
}

func TestTrimsToTheSizeLimit(t *testing.T) {
	f := newFixture(t)
	f.publish(5)
	s := f.streams.Stream(f.id).Segments()
	lastThreeBytes := s[2].Bytes + s[3].Bytes + s[4].Bytes
	f.setPolicy("max-length-bytes", lastThreeBytes)
	f.checkFirstOffset(2)
	f.setPolicy("max-length-bytes", lastThreeBytes-1)
	f.checkFirstOffset(3)
	f.setPolicy("max-length-bytes", int64(0))
	f.checkFirstOffset(4)
}

func TestTrimsByAge(t *testing.T) {
	f := newFixture(t)
	f.setPolicy("max-age", "3s")
	f.publish(5)
	f.checkFirstOffset(2)
	f.nowMs += 1_000_000
	f.checkFirstOffset(4)
}

func TestTrimRequiresCurrentMetadata(t *testing.T) {
	f := newFixture(t)
	f.setPolicy("max-age", "1s")
	f.publish(5)
	f.onCurrent = func() error { return errors.New("no metadata leader") }
	f.checkFirstOffset(0)
	f.onCurrent = func() error { f.applyOp(meta.PolicyClear{VHost: "/", Name: "p"}); return nil }
	f.checkFirstOffset(0)
}

// Segments that are sealed while the Keeper waits for current metadata must be kept, because the policy may
// have been removed before their messages were published.
func TestTrimKeepsSegmentsSealedDuringMetadataRequest(t *testing.T) {
	f := newFixture(t)
	f.setPolicy("max-length-bytes", int64(0))
	f.publish(3)
	f.onCurrent = func() error { f.publish(3); return nil }
	f.checkFirstOffset(2)
}

func TestConfiguresByPolicy(t *testing.T) {
	f := newFixture(t)
	f.setPolicy("stream-filter-size-bytes", int64(32))
	f.runKeeper()
	if f.streams.Stream(f.id).Config() != (stream.Config{SegmentBytes: 1, FilterBytes: 32}) {
		t.Errorf("config = %+v, want the policy's filter size", f.streams.Stream(f.id).Config())
	}
}

func TestNoMetadataRequestWithoutWork(t *testing.T) {
	f := newFixture(t)
	f.setPolicy("max-age", "1h")
	f.publish(3)
	f.currentCalls = 0
	f.runKeeper()
	f.isFollower, f.nowMs = true, 1e9
	f.runKeeper()
	if f.currentCalls != 0 {
		t.Errorf("%d requests to the metadata leader, want 0", f.currentCalls)
	}
}
