package broker

import (
	"strconv"
	"sync"
	"testing"
	"testing/synctest"

	"warren/mq"
)

// delayCommit keeps the next entry of a group from being committed until unblock is called.
func (h *testCluster) delayCommit(t *testing.T, g mq.GroupID) (unblock func()) {
	l, release := h.groups[g], make(chan struct{})
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shouldFail = func() bool {
		l.shouldFail = nil
		l.mu.Unlock() // a goroutine that waits for a mutex keeps simulated time from advancing
		<-release
		l.mu.Lock()
		return false
	}
	unblock = sync.OnceFunc(func() { close(release) })
	t.Cleanup(unblock)
	return unblock
}

// setUpDeliveryLimitQueue declares "q" with a delivery limit and publishes the messages 1 to 4. It returns
// the cluster and a client on a follower.
func setUpDeliveryLimitQueue(t *testing.T, extraArgs ...any) (*testCluster, *client) {
	h := newCluster(t, 3, 1)
	s := h.nodes[1].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args(append(extraArgs, "x-delivery-limit", int32(5))...)})
	for i := range 4 {
		s.publishTo(t, "", "q", strconv.Itoa(i+1), -1)
	}
	return h, s
}

func wantBodies(t *testing.T, in *inbox, want string) {
	t.Helper()
	synctest.Wait()
	if got := joinBodies(in.all()); got != want {
		t.Fatalf("got the messages %q, want %q", got, want)
	}
}

func TestPendingReturnNotOvertaken(t *testing.T) {
	for name, verdict := range map[string]mq.Verdict{"nack": mq.Requeue, "reject": mq.Fail} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h, s := setUpDeliveryLimitQueue(t)
				in := newInbox()
				s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
				unblock := h.delayCommit(t, 1)
				s.settle(t, verdict, in.all()[0])
				wantBodies(t, in, "1")
				unblock()
				wantBodies(t, in, "11")
			})
		})
	}
}

func TestPendingReturnDoesNotBlockEarlierMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h, s := setUpDeliveryLimitQueue(t)
		first, second := s.mustGet(t, "q"), s.mustGet(t, "q")
		s.settle(t, mq.Requeue, first)
		h.delayCommit(t, 1)
		s.settle(t, mq.Requeue, second)
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		wantBodies(t, in, "1")
	})
}

func TestRequestSeesEarlierRequeue(t *testing.T) {
	for name, c := range map[string]struct {
		request func(t *testing.T, s *client) string
		want    string
	}{
		"get":     {func(t *testing.T, s *client) string { return string(s.mustGet(t, "q").Content.Body()) }, "1"},
		"declare": {func(t *testing.T, s *client) string { return strconv.Itoa(int(s.readyCount(t, "q"))) }, "4"},
		"purge": {func(t *testing.T, s *client) string {
			r, err := s.Change(t.Context(), mq.QueuePurge{Name: "q"})
			if err != nil {
				t.Error(err)
			}
			return strconv.Itoa(int(r.Messages))
		}, "4"},
	} {
		for event, leaderChanges := range map[string]bool{"commit": false, "leader change": true} {
			t.Run(name+"/"+event, func(t *testing.T) {
				runSimulated(t, func(t *testing.T) {
					h, s := setUpDeliveryLimitQueue(t)
					d := s.mustGet(t, "q")
					unblock := h.delayCommit(t, 1)
					s.settle(t, mq.Requeue, d)
					result := make(chan string, 1)
					go func() { result <- c.request(t, s) }()
					synctest.Wait()
					if leaderChanges {
						h.setLeader(1, h.nodes[2])
					}
					unblock()
					if got := <-result; got != c.want {
						t.Errorf("got %s, want %s", got, c.want)
					}
				})
			})
		}
	}
}

func TestSuccessorGetsCrashedConsumersMessagesFirst(t *testing.T) {
	for name, crash := range map[string]func(t *testing.T, h *testCluster, s *client){
		"connection closes": func(_ *testing.T, _ *testCluster, s *client) { _ = s.Close() },
		"node crashes": func(t *testing.T, h *testCluster, s *client) {
			h.crash(s.node)
			if _, err := h.nodes[0].Propose(t.Context(), h.nodes[0].Metadata().EndDeadIncarnations()...); err != nil {
				t.Error(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h, s := setUpDeliveryLimitQueue(t, "x-single-active-consumer", true)
				active, successorInbox := h.nodes[2].open(t), newInbox()
				active.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, newInbox())
				s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, successorInbox)
				unblock := h.delayCommit(t, 1)
				crash(t, h, active)
				synctest.Wait()
				unblock()
				wantBodies(t, successorInbox, "1234")
			})
		})
	}
}
