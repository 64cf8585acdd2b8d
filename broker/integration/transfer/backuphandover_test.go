package transfer

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/broker"
	"warren/broker/admin/backup"
	"warren/broker/admin/move"
	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/fsm/stream"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

// Variants of peer.KindBackup.
const (
	opHold        = 5
	opCaptureHeld = 7
)

// handoverCluster has "q" in group 1, whose dead letters go to amq.fanout. Node 2 leads no group, and takes the
// backups.
type handoverCluster struct {
	*brokertest.Cluster
	s *brokertest.Client
}

func withHandoverCluster(t *testing.T, test func(*testing.T, *handoverCluster)) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := &handoverCluster{Cluster: brokertest.BuildCluster(t, 3, 2, 0, func(_ int, o *broker.Options) {
			o.Limits.WithdrawnMax, o.Limits.BackupPageBytes = 4, 200
		})}
		h.AwaitLeaders(t)
		h.s = h.Nodes[0].Connect(t)
		h.declareIn(1, "q", "x-dead-letter-exchange", "amq.fanout", "x-dead-letter-strategy", "at-least-once", "x-overflow", "reject-publish")
		test(t, h)
	})
}

func (h *handoverCluster) declareIn(g mq.GroupID, name string, pairs ...any) {
	h.s.MustDeclare(h.T, mq.QueueDeclare{Name: name, Durable: true, Args: brokertest.Args(pairs...)})
	if h.GroupOf(name) != g {
		if err := h.RelocateQueue(h.T, h.Nodes[0], name, g); err != nil {
			h.T.Fatal(err)
		}
	}
}

// addDestination declares a queue in group 2 that receives the dead letters of "q".
func (h *handoverCluster) addDestination(name string, pairs ...any) {
	h.declareIn(2, name, pairs...)
	h.s.MustChange(h.T, mq.QueueBind{Queue: name, Exchange: "amq.fanout"})
}

// addFullDestination adds the destination "full", which has the message "own" and refuses all others.
func (h *handoverCluster) addFullDestination() {
	h.addDestination("full", "x-max-length", int32(1), "x-overflow", "reject-publish")
	h.s.PublishTo(h.T, "", "full", "own", -1)
}

// reject rejects the first n messages of "q", and gives their handovers time to proceed.
func (h *handoverCluster) reject(n int) {
	for range n {
		h.s.MustSettle(h.T, mq.Discard, h.s.MustGet(h.T, "q"))
	}
	<-time.After(time.Second)
}

// captureAround takes a backup. In each attempt it calls the next of steps, when all groups but g are captured.
func (h *handoverCluster) captureAround(g mq.GroupID, steps ...func()) *backup.Reader {
	isCapture := func(p *fields.Reader) bool { return p.Uint() == uint64(g) && p.Byte() == opCaptureHeld }
	delayed := h.DelayCall(peer.KindBackup, isCapture)
	result := make(chan *backup.Reader, 1)
	go func() {
		defer close(result)
		result <- h.Nodes[2].MustCapture(h.T)
	}()
	for i, step := range steps {
		deliver := <-delayed
		<-time.After(10 * time.Millisecond)
		step()
		if i < len(steps)-1 {
			delayed = h.DelayCall(peer.KindBackup, isCapture)
		}
		deliver()
	}
	return <-result
}

// wantBackup compares a backup with a text such as "a: 0 1; b: 2". It returns the messages by queue.
func wantBackup(h *brokertest.Cluster, r *backup.Reader, want string) map[string][]mq.Stored {
	h.T.Helper()
	saved := map[string][]mq.Stored{}
	if err := r.Each(h.T.Context(), func(id mq.QueueID, m *mq.Stored) error {
		name := r.View().QueueByID(id).Name
		if all := saved[name]; len(all) > 0 && m.Seq <= all[len(all)-1].Seq {
			h.T.Errorf("%s: position %d follows %d", name, m.Seq, all[len(all)-1].Seq)
		}
		saved[name] = append(saved[name], *m)
		return nil
	}); err != nil {
		h.T.Fatal(err)
	}
	var got []string
	for _, name := range slices.Sorted(maps.Keys(saved)) {
		text := name + ":"
		for _, m := range saved[name] {
			text += " " + string(m.Content.Body())
		}
		got = append(got, text)
	}
	if got := strings.Join(got, "; "); got != want {
		h.T.Errorf("backup = %q, want %q", got, want)
	}
	return saved
}

func (h *handoverCluster) wantNewBackup(want string) map[string][]mq.Stored {
	h.T.Helper()
	return wantBackup(h.Cluster, h.Nodes[2].MustCapture(h.T), want)
}

func TestBackupHasMessageRejectedBetweenCaptures(t *testing.T) {
	for name, last := range map[string]mq.GroupID{"source last": 1, "destination last": 2} {
		t.Run(name, func(t *testing.T) {
			withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
				h.addDestination("dead")
				h.s.PublishNumbers(t, "q", 1)
				wantBackup(h.Cluster, h.captureAround(last, func() { h.reject(1) }), "q: 0")
				<-time.After(100 * time.Millisecond)
				h.s.WantReady(t, "dead", 1)
			})
		})
	}
}

func TestBackupRepeatsCapturesAfterLostHold(t *testing.T) {
	for name, lose := range map[string]func(*handoverCluster){
		"leader change":  func(h *handoverCluster) { h.SetLeader(1, h.Nodes[1]) },
		"leader returns": func(h *handoverCluster) { h.SetLeader(1, h.Nodes[1]); h.SetLeader(1, h.Nodes[0]) },
		"expiry": func(h *handoverCluster) {
			// The next attempt starts when the hold expires, and could hold the dead letter again.
			isHold := func(p *fields.Reader) bool { return p.Uint() == 1 && p.Byte() == opHold }
			deliver := <-h.DelayCall(peer.KindBackup, isHold)
			<-time.After(time.Second)
			deliver()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
				h.addDestination("dead")
				h.s.PublishNumbers(t, "q", 1)
				wantBackup(h.Cluster, h.captureAround(2, func() { h.reject(1); lose(h); <-time.After(time.Second) }), "dead: 0")
			})
		})
	}
}

func TestBackupHoldsAreCountedAndExpire(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		h.addDestination("dead")
		h.s.PublishNumbers(t, "q", 1)
		leader, numbers := h.Nodes[0].Shard(1), make(chan uint64, 1)
		hold := func() uint64 {
			leader.HoldHandovers(5*time.Second, func(number uint64, _ error) { numbers <- number })
			return <-numbers
		}
		first, second, third := hold(), hold(), hold()
		if !leader.ReleaseHandovers(first) || leader.ReleaseHandovers(first) {
			t.Error("want only the first release of a hold to succeed")
		}
		h.Nodes[0].NoLease.Store(true)
		if leader.ReleaseHandovers(second) {
			t.Error("a leader without a lease confirmed its hold")
		}
		h.Nodes[0].NoLease.Store(false)
		h.reject(1)
		h.s.WantReady(t, "dead", 0)
		<-time.After(5 * time.Second)
		h.s.WantReady(t, "dead", 1)
		if leader.ReleaseHandovers(third) {
			t.Error("the leader confirmed an expired hold")
		}
	})
}

func TestBackupSucceedsWithSlowCommits(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		h.s.PublishNumbers(t, "q", 1)
		h.SetCommitDelay(2, 6*time.Second)
		h.wantNewBackup("q: 0")
	})
}

func TestBackupOmitsSourceOfReceivedMessage(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		h.addDestination("dead")
		h.s.PublishNumbers(t, "q", 3)
		h.DropResults(h.Nodes[0], 2)
		h.reject(2)
		h.wantNewBackup("dead: 0 1; q: 2")
	})
}

func TestBackupOmitsMessageInTransientDestination(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		h.Nodes[1].Connect(t).MustChange(t, mq.QueueDeclare{Name: "transient", Args: brokertest.Args("x-max-length", int32(1), "x-overflow", "reject-publish")},
			mq.QueueBind{Queue: "transient", Exchange: "amq.fanout"})
		h.s.PublishNumbers(t, "q", 2)
		h.DropResults(h.Nodes[0], h.GroupOf("transient"))
		h.reject(2)
		h.wantNewBackup("q: 1")
	})
}

func TestBackupCompletesPartialHandovers(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		h.addFullDestination()
		h.addDestination("copy")
		numbers := strings.Join(h.s.PublishNumbers(t, "q", 10), " ")
		for range 10 {
			h.reject(1)
		}
		saved := h.wantNewBackup(fmt.Sprintf("copy: %s; full: own %[1]s", numbers))["full"]
		if t.Failed() {
			return
		}
		if _, ok := format.Headers(saved[1].Content).Get("x-death"); !ok {
			t.Error("a redirected dead letter has no x-death header")
		}

		h.declareIn(2, "restored", "x-max-length", int32(1), "x-overflow", "reject-publish")
		for _, n := range []int{3, 11, 11} { // the first attempt is interrupted
			if _, err := h.Nodes[2].Restore(t.Context(), h.Nodes[0].View().Queue("/", "restored"), 7, saved[:n]); err != nil {
				t.Fatal(err)
			}
		}
		if got := strings.Join(h.s.GetAll(t, "restored"), " "); got != "own "+numbers {
			t.Errorf("restored %q, want each message once", got)
		}
	})
}

func TestBackupKeepsRefusedMessagesInSource(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		h.addFullDestination()
		numbers := strings.Join(h.s.PublishNumbers(t, "q", 10), " ")
		h.reject(10)
		h.wantNewBackup("full: own; q: " + numbers)
		wantBackup(h.Cluster, h.captureAround(2, func() { h.s.MustChange(t, mq.QueueDelete{Name: "full"}) }), "q: "+numbers)
	})
}

func TestBackupHasDeadLettersOfDeletedSource(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		h.addFullDestination()
		numbers := h.s.PublishNumbers(t, "q", 11)
		for range 10 {
			h.reject(1)
		}
		h.s.MustChange(t, mq.QueueDelete{Name: "q"})
		h.wantNewBackup("full: own " + strings.Join(numbers[:10], " "))
	})
}

func TestBackupHasFinalDeadLetters(t *testing.T) {
	for name, last := range map[string]mq.GroupID{"deleted before its capture": 1, "deleted after its capture": 2} {
		t.Run(name, func(t *testing.T) {
			withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
				h.addDestination("dead")
				h.s.PublishTo(t, "", "q", "head", -1)
				h.s.PublishTo(t, "", "q", "expired", 10)
				<-time.After(time.Second)
				wantBackup(h.Cluster, h.captureAround(last, func() { h.s.MustChange(t, mq.QueueDelete{Name: "q"}) }), "dead: expired")
			})
		})
	}
}

func TestBackupHasMessageRejectedAndDeletedAfterCapture(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		h.addDestination("dead")
		h.s.PublishNumbers(t, "q", 2)
		wantBackup(h.Cluster, h.captureAround(2, func() { h.reject(1); h.s.MustChange(t, mq.QueueDelete{Name: "q"}) }), "dead: 0")
	})
}

func TestBackupFinishesWhileSourcesAreDeleted(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		h.addDestination("dead")
		var deletions []func()
		for _, name := range []string{"a", "b", "c", "d"} { // one for each attempt
			h.declareIn(1, name, "x-dead-letter-exchange", "amq.fanout")
			h.s.PublishTo(t, "", name, "head", -1)
			h.s.PublishTo(t, "", name, name, 10)
			deletions = append(deletions, func() { h.s.MustChange(t, mq.QueueDelete{Name: name}) })
		}
		<-time.After(time.Second)
		wantBackup(h.Cluster, h.captureAround(2, deletions...), "dead: a b c d")
	})
}

func TestBackupHasBuriedDeadLetter(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		h.addDestination("middle", "x-max-length", int32(0), "x-overflow", "reject-publish-dlx", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "last")
		h.declareIn(1, "last", "x-max-length", int32(0), "x-overflow", "reject-publish")
		h.s.PublishNumbers(t, "q", 1)
		h.reject(1)
		h.wantNewBackup("last: 0")
	})
}

func TestBackupHasDelayedMessageOnce(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		h.addFullDestination()
		h.s.MustChange(t, mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Durable: true, Args: brokertest.Args(arguments.DelayedType, "fanout")},
			mq.QueueBind{Queue: "q", Exchange: "later"}, mq.QueueBind{Queue: "full", Exchange: "later"})
		h.s.PublishWithHeaders(t, "later", "", "due", brokertest.Args("x-delay", int32(10)))
		h.s.PublishWithHeaders(t, "later", "", "waiting", brokertest.Args("x-delay", int32(brokertest.HourMs)))
		<-time.After(time.Second)
		h.wantNewBackup("full: own due; later: waiting; q: due")
	})
}

func TestBackupHasMovedMessageOnce(t *testing.T) {
	withHandoverCluster(t, func(t *testing.T, h *handoverCluster) {
		h.addFullDestination()
		h.addDestination("copy")
		h.s.PublishNumbers(t, "q", 1)
		h.Nodes[0].RunMove(t, "q", move.Order{To: browse.Destination{Exchange: "amq.fanout"}})
		h.wantNewBackup("copy: 0; full: own 0")
	})
}

func TestBackupAppendsRedirectedMessagesToStream(t *testing.T) {
	for _, stored := range []int{0, 2} {
		brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
			if stored > 0 {
				h.AppendMessages(1, stored, 10)
			}
			s := h.Nodes[0].Connect(t)
			s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "s")})
			s.MustDeclare(t, mq.QueueDeclare{Name: "restored", Durable: true, Args: brokertest.Args("x-queue-type", "stream")})
			s.PublishNumbers(t, "q", 1)
			leader, held := h.Nodes[0].Shard(1), make(chan uint64, 1)
			leader.HoldHandovers(time.Minute, func(number uint64, _ error) { held <- number })
			s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
			<-time.After(time.Second)
			s.MustChange(t, mq.QueueDelete{Name: "q"})
			r := h.Nodes[2].MustCapture(t)
			var parts []stream.Part
			if err := r.EachPart(t.Context(), func(_ mq.QueueID, p stream.Part) error {
				p, err := stream.ParsePart(p.Append(nil))
				parts = append(parts, p)
				return err
			}); err != nil {
				t.Fatal(err)
			}
			wantBackup(h.Cluster, r, "")
			if n, complete, err := h.Nodes[2].RestoreStream(t.Context(), r.View().Queue("/", "restored"), 7, parts); n != stored+1 || !complete || err != nil {
				t.Errorf("RestoreStream = %d, %v, %v, want %d, true, nil", n, complete, err, stored+1)
			}
			leader.ReleaseHandovers(<-held)
		})
	}
}

func TestBackupOmitsSourceOfMessageInStream(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.SetLeader(mq.FirstStreamGroup, h.Nodes[1])
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "s")})
		h.DropResults(h.Nodes[0], mq.FirstStreamGroup)
		s.PublishAndReject(t, 1)
		id := h.Nodes[0].View().Queue("/", "s").ID
		testwait.For(t, "the dead letter", func() bool { return h.Nodes[1].Shard(mq.FirstStreamGroup).Streams().Stats(id).Next == 1 })
		wantBackup(h.Cluster, h.Nodes[2].MustCapture(t), "")
	})
}
