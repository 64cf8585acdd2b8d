package broker

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/broker/peer/peertest"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// publishAsync starts a publish that is expected to block. done receives its result.
func (s *client) publishAsync(ctx context.Context, queue string) (blockReason chan string, done chan error) {
	blockReason, done = make(chan string, 1), make(chan error, 1)
	go func() {
		p := &mq.Publish{
			Content: mq.NewContent("", queue, []byte{0, 0}, 0), ExpirationMs: -1, Confirm: newConfirms(),
			Waits: func(reason string) { blockReason <- reason },
		}
		_, err := s.Publish(ctx, p)
		s.Flush()
		done <- err
	}()
	return blockReason, done
}

// awaitAlarm waits until n sees the given alarm state of another node.
func (n *testNode) awaitAlarm(t *testing.T, alarmedNode *testNode, want string) {
	t.Helper()
	testwait.For(t, "the alarm state", func() bool { return n.Alarm(alarmedNode.id) == want })
}

func TestAlarmBlocksLocalAndRemotePublishers(t *testing.T) {
	h := newCluster(t, 3, 2)
	h.awaitLeaders(t)
	localClient, remoteClient := h.nodes[0].open(t), h.nodes[1].open(t)
	localClient.mustDeclare(t, mq.QueueDeclare{Name: "led here", Durable: true})
	remoteClient.mustDeclare(t, mq.QueueDeclare{Name: "led there", Durable: true})
	h.nodes[0].SetAlarm("low on disk")
	h.nodes[1].awaitAlarm(t, h.nodes[0], "low on disk")

	localReason, localDone := localClient.publishAsync(t.Context(), "led there")
	remoteReason, remoteDone := remoteClient.publishAsync(t.Context(), "led here")
	for _, blockReason := range []chan string{localReason, remoteReason} {
		if reason := <-blockReason; reason != "low on disk" {
			t.Errorf("reason = %q, want the disk alarm", reason)
		}
	}
	unaffectedReason, done := h.nodes[1].open(t).publishAsync(t.Context(), "led there")
	if err := <-done; err != nil || len(unaffectedReason) > 0 {
		t.Errorf("unaffected publish: %v, waited %d times", err, len(unaffectedReason))
	}

	h.nodes[0].SetAlarm("")
	for _, done := range []chan error{localDone, remoteDone} {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	testwait.For(t, "messages", func() bool {
		return localClient.readyCount(t, "led here") == 1 && localClient.readyCount(t, "led there") == 2
	})
}

func TestAlarmDoesNotBlockConsumers(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	s.publishTo(t, "", "q", "m", -1)
	h.nodes[0].SetAlarm("low on memory")
	s.settle(t, mq.Ack, s.mustGet(t, "q"))
	testwait.For(t, "the ack", func() bool {
		st, err := h.nodes[0].Stat(t.Context(), h.nodes[0].View().Queue("/", "q"))
		return err == nil && st.Ready+st.Unacked == 0
	})
}

func TestBlockedPublishResumesAfterLeaderChange(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		h.nodes[0].SetAlarm("low on disk")
		h.nodes[1].awaitAlarm(t, h.nodes[0], "low on disk")
		blockReason, done := s.publishAsync(t.Context(), "q")
		<-blockReason
		h.setLeader(1, h.nodes[2])
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestAlarmClearedOnDisconnectAndResent(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		h.nodes[0].SetAlarm("low on disk")
		h.nodes[1].awaitAlarm(t, h.nodes[0], "low on disk")
		h.disconnect(h.nodes[0], h.nodes[1])
		h.nodes[1].awaitAlarm(t, h.nodes[0], "")
		h.reconnect(h.nodes[0], h.nodes[1])
		h.nodes[1].awaitAlarm(t, h.nodes[0], "low on disk")
	})
}

func TestBlockedPublishCancelled(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	h.nodes[0].SetAlarm("low on memory")
	ctx, cancel := context.WithCancel(t.Context())
	blockReason, done := s.publishAsync(ctx, "q")
	<-blockReason
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if in, _ := h.nodes[0].ExchangeStats("/", ""); in != 0 {
		t.Errorf("the exchange counts %d messages, want none: a caller may publish the message again", in)
	}
}

func TestAlarmSurvivesLossOfOwnLane(t *testing.T) {
	n := newCluster(t, 1, 1).nodes[0]
	n.SetAlarm("low on memory")
	n.PeerDown(n.id)
	n.PeerUp(n.id)
	if reason := n.Alarm(n.id); reason != "low on memory" {
		t.Errorf("alarm = %q, want the memory alarm", reason)
	}
}

// interruptedLane calls beforeFirstSend, so that another frame can overtake its first frame.
type interruptedLane struct {
	peertest.Counting
	firstSendStarted atomic.Bool
	beforeFirstSend  func()

	mu     sync.Mutex
	frames [][]byte // guarded by mu
}

func (l *interruptedLane) Peers() []mq.NodeID { return []mq.NodeID{"peer"} }

func (l *interruptedLane) Send(_ mq.NodeID, frame []byte) bool {
	if l.firstSendStarted.CompareAndSwap(false, true) {
		l.beforeFirstSend()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.frames = append(l.frames, frame)
	return true
}

func TestNewestAlarmSentLast(t *testing.T) {
	l := &interruptedLane{}
	b := New(l, Options{Log: slog.New(slog.DiscardHandler)})
	raised := make(chan struct{})
	l.beforeFirstSend = func() {
		go func() {
			defer close(raised)
			b.SetAlarm("low on disk")
		}()
		select {
		case <-raised:
		case <-time.After(50 * time.Millisecond): // SetAlarm blocks, as expected
		}
	}
	b.PeerUp("peer")
	<-raised
	want := fields.AppendString([]byte{peer.FrameAlarm}, "low on disk")
	if got := l.frames[len(l.frames)-1]; !bytes.Equal(got, want) {
		t.Errorf("last frame = %q, want %q", got, want)
	}
}

// A publish that an alarm blocks must not be postponed. Otherwise a client that closes its connection during
// the alarm would see a clean close.
func TestAlarmBlockedPublishNotPostponed(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		n := h.nodes[2]
		s := n.open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		<-time.After(2 * metadata.ViewLeaseIdleTimeout) // the lease expires
		n.SetAlarm("low on memory")
		if o := s.publishWithoutWaiting(t, "", "q", 0); o != mq.Throttled {
			t.Errorf("outcome of TryPublish = %v, want Throttled", o)
		}
		blockReason, outcome := make(chan string, 1), make(chan mq.Outcome, 1)
		go func() {
			o, _ := s.Publish(t.Context(), &mq.Publish{
				Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: -1,
				Waits: func(reason string) { blockReason <- reason },
			})
			outcome <- o
		}()
		select {
		case <-blockReason:
		case o := <-outcome:
			t.Fatalf("publish returned %v during the alarm, want it to block", o)
		}
		n.SetAlarm("")
		if o := <-outcome; o != mq.Pending {
			t.Errorf("outcome after the alarm = %v, want Pending", o)
		}
	})
}
