package delivery

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/broker/peer/peertest"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/internal/tuning"
	"warren/internal/wallclock"
	"warren/mq"
)

func TestAlarmBlocksLocalAndRemotePublishers(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 2)
	h.AwaitLeaders(t)
	localClient, remoteClient := h.Nodes[0].Connect(t), h.Nodes[1].Connect(t)
	localClient.MustDeclare(t, mq.QueueDeclare{Name: "led here", Durable: true})
	remoteClient.MustDeclare(t, mq.QueueDeclare{Name: "led there", Durable: true})
	h.Nodes[0].SetAlarm(mq.Alarm{Disk: true, Text: "low on disk"})
	h.Nodes[1].AwaitAlarm(t, h.Nodes[0], "low on disk")

	localReason, localDone := localClient.PublishAsync(t.Context(), "led there")
	remoteReason, remoteDone := remoteClient.PublishAsync(t.Context(), "led here")
	for _, blockReason := range []chan string{localReason, remoteReason} {
		if reason := <-blockReason; reason != "low on disk" {
			t.Errorf("reason = %q, want the disk alarm", reason)
		}
	}
	unaffectedReason, done := h.Nodes[1].Connect(t).PublishAsync(t.Context(), "led there")
	if err := <-done; err != nil || len(unaffectedReason) > 0 {
		t.Errorf("unaffected publish: %v, waited %d times", err, len(unaffectedReason))
	}

	h.Nodes[0].SetAlarm(mq.Alarm{})
	for _, done := range []chan error{localDone, remoteDone} {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	testwait.For(t, "messages", func() bool {
		return localClient.ReadyCount(t, "led here") == 1 && localClient.ReadyCount(t, "led there") == 2
	})
}

func TestAlarmDoesNotBlockConsumers(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	s.PublishTo(t, "", "q", "m", -1)
	h.Nodes[0].SetAlarm(mq.Alarm{Memory: true, Text: "low on memory"})
	s.MustSettle(t, mq.Ack, s.MustGet(t, "q"))
	testwait.For(t, "the ack", func() bool {
		st, err := h.Nodes[0].Stat(t.Context(), h.Nodes[0].View().Queue("/", "q"))
		return err == nil && st.Ready+st.Unacked == 0
	})
}

func TestBlockedPublishResumesAfterLeaderChange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		h.Nodes[0].SetAlarm(mq.Alarm{Disk: true, Text: "low on disk"})
		h.Nodes[1].AwaitAlarm(t, h.Nodes[0], "low on disk")
		blockReason, done := s.PublishAsync(t.Context(), "q")
		<-blockReason
		h.SetLeader(1, h.Nodes[2])
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestAlarmClearedOnDisconnectAndResent(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		h.Nodes[0].SetAlarm(mq.Alarm{Disk: true, Text: "low on disk"})
		h.Nodes[1].AwaitAlarm(t, h.Nodes[0], "low on disk")
		h.Disconnect(h.Nodes[0], h.Nodes[1])
		h.Nodes[1].AwaitAlarm(t, h.Nodes[0], "")
		h.Reconnect(h.Nodes[0], h.Nodes[1])
		h.Nodes[1].AwaitAlarm(t, h.Nodes[0], "low on disk")
	})
}

func TestBlockedPublishCancelled(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	h.Nodes[0].SetAlarm(mq.Alarm{Memory: true, Text: "low on memory"})
	ctx, cancel := context.WithCancel(t.Context())
	blockReason, done := s.PublishAsync(ctx, "q")
	<-blockReason
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if in, _ := h.Nodes[0].ExchangeStats("/", ""); in != 0 {
		t.Errorf("the exchange counts %d messages, want none: a caller may publish the message again", in)
	}
}

func TestAlarmSurvivesLossOfOwnLane(t *testing.T) {
	n := brokertest.NewCluster(t, 1, 1).Nodes[0]
	n.SetAlarm(mq.Alarm{Memory: true, Text: "low on memory"})
	n.PeerDown(n.ID)
	n.PeerUp(n.ID)
	if reason := n.Alarm(n.ID).Text; reason != "low on memory" {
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
	b := broker.New(l, broker.Options{Clock: wallclock.Local(), Log: slog.New(slog.DiscardHandler)})
	raised := make(chan struct{})
	l.beforeFirstSend = func() {
		go func() {
			defer close(raised)
			b.SetAlarm(mq.Alarm{Disk: true, Text: "low on disk"})
		}()
		select {
		case <-raised:
		case <-time.After(50 * time.Millisecond): // SetAlarm blocks, as expected
		}
	}
	b.PeerUp("peer")
	<-raised
	want := append(fields.AppendString([]byte{peer.FrameAlarm}, "low on disk"), 0, 1)
	alarms := slices.DeleteFunc(l.frames, func(frame []byte) bool { return frame[0] != peer.FrameAlarm })
	if got := alarms[len(alarms)-1]; !bytes.Equal(got, want) {
		t.Errorf("last alarm = %q, want %q", got, want)
	}
}

// A publish that an alarm blocks must not be postponed. Otherwise a client that closes its connection during
// the alarm would see a clean close.
func TestAlarmBlockedPublishNotPostponed(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		n := h.Nodes[2]
		s := n.Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		<-time.After(2 * metadata.ViewLeaseIdleTimeout) // the lease expires
		n.SetAlarm(mq.Alarm{Memory: true, Text: "low on memory"})
		if o := publishWithoutWaiting(t, s, "", "q", 0); o != mq.Throttled {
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
		n.SetAlarm(mq.Alarm{})
		if o := <-outcome; o != mq.Pending {
			t.Errorf("outcome after the alarm = %v, want Pending", o)
		}
	})
}

func TestAlarmStopsPublishersThatWaitForSpace(t *testing.T) {
	brokertest.WithLimits(t, tuning.Limits{OutboxBytes: 1}, func(t *testing.T, h *brokertest.Cluster) {
		const crowd = 20
		home := h.Nodes[1]
		s := home.Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)

		stalled, unblock := h.StallProposals(h.GroupOf("q"))
		s.MustPublish(t, "q", "it fills the outbox", brokertest.NewConfirms(), 1)
		s.Flush()
		<-stalled
		for range crowd {
			home.Connect(t).PublishAsync(t.Context(), "q")
		}
		brokertest.AdvanceTime(100 * time.Millisecond)

		home.SetAlarm(mq.Alarm{Disk: true, Text: "low on disk"})
		unblock()
		brokertest.AdvanceTime(time.Second)
		s.WantReady(t, "q", 1)

		home.SetAlarm(mq.Alarm{})
		brokertest.AdvanceTime(time.Second)
		s.WantReady(t, "q", 1+crowd)
	})
}

// A stopping node lets a limited number of messages through an alarm.
func TestMessageIsLetThroughAnAlarmOnlyOnce(t *testing.T) {
	brokertest.WithLimits(t, tuning.Limits{OutboxBytes: 1}, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		s.MustPublish(t, "q", "it fills the outbox", brokertest.NewConfirms(), 1)
		h.Nodes[1].SetAlarm(mq.Alarm{Disk: true, Text: "low on disk"})
		h.SetCommitDelay(h.GroupOf("q"), 100*time.Millisecond)

		passes := 0
		p := &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: -1}
		_, err := s.PublishWith(t.Context(), p, func(context.Context, func(context.Context) error) error {
			passes++
			return nil
		})
		if err != nil || passes != 1 {
			t.Errorf("it was let through %d times (%v)", passes, err)
		}
	})
}

func TestAlarmStopsLargeMessagesThatWaitForAShortDisk(t *testing.T) {
	brokertest.WithLimits(t, tuning.Limits{}, func(t *testing.T, h *brokertest.Cluster) {
		const crowd = 4
		home := h.Nodes[1]
		s := home.Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		home.Outboxes.FitDisk(0)

		stalled, unblock := h.StallProposals(h.GroupOf("q"))
		s.MustPublish(t, "q", "it opens the outbox", brokertest.NewConfirms(), 1)
		s.Flush()
		<-stalled
		for range crowd {
			publisher := home.Connect(t)
			go func() {
				p := &mq.Publish{Content: append(mq.NewContent("", "q", []byte{0, 0}, 0), make([]byte, 2<<20)...), ExpirationMs: -1}
				if _, err := publisher.Publish(t.Context(), p); err != nil {
					t.Error(err)
				}
				publisher.Flush()
			}()
		}
		brokertest.AdvanceTime(100 * time.Millisecond)

		home.SetAlarm(mq.Alarm{Disk: true, Text: "low on disk"})
		unblock()
		brokertest.AdvanceTime(time.Second)
		s.WantReady(t, "q", 2)

		home.SetAlarm(mq.Alarm{})
		brokertest.AdvanceTime(time.Second)
		s.WantReady(t, "q", 1+crowd)
	})
}
