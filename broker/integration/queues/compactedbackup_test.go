package queues

import (
	"slices"
	"strings"
	"testing"
	"time"

	"warren/broker"
	"warren/broker/admin/backup"
	"warren/broker/brokertest"
	"warren/broker/compacted"
	"warren/mq"
	"warren/mq/mqtt"
)

// savedEntries are the messages of a backup by queue name.
type savedEntries map[string][]mq.Stored

func readEntries(t *testing.T, r *backup.Reader) savedEntries {
	t.Helper()
	saved := savedEntries{}
	if err := r.Each(t.Context(), func(id mq.QueueID, m *mq.Stored) error {
		name := r.View().QueueByID(id).Name
		saved[name] = append(saved[name], *m)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return saved
}

func (saved savedEntries) restore(t *testing.T, n *brokertest.Node) (added int) {
	t.Helper()
	for name, messages := range saved {
		count, err := n.RestoreEntries(t.Context(), compacted.Name{VHost: "/", Queue: name}, 7, messages)
		if added += count; err != nil {
			t.Fatal(err)
		}
	}
	return added
}

func TestRetainedMessagesAreRestoredOnceAsCaptured(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		source := brokertest.BuildCluster(t, 2, 2, brokertest.TinyMemory, func(_ int, o *broker.Options) { o.Limits.BackupPageBytes = 100 }).Nodes[1]
		large := strings.Repeat("x", 700<<10)
		for _, pair := range strings.Fields("d=old c=3 large=" + large + " b=2 a=1 d=4") {
			topic, body, _ := strings.Cut(pair, "=")
			mustRetain(t, source, topic, body, 0)
		}
		r := source.MustCapture(t)
		mustRetain(t, source, "a", "after the capture", 0)
		saved := readEntries(t, r)

		target := brokertest.NewCluster(t, 1, 1).Nodes[0]
		mustRetain(t, target, "b", "newer", 0)
		if added := saved.restore(t, target); added != 4 {
			t.Errorf("%d entries were added, want 4", added)
		}
		mustRetain(t, target, "c", "", 0)
		if added := saved.restore(t, target); added != 0 {
			t.Errorf("a second restore has added %d entries", added)
		}
		wantRetained(t, target, "#", "a=1 b=newer d=4 large="+large)
	})
}

func TestBackupHasHandedOverEntryInItsDestination(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		n, s := h.Nodes[2], h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.RejectPublishArgs(1)})
		s.PublishTo(t, "", "q", "own", -1)
		mustWrite(t, n, compacted.Write{Key: "k", Content: contentFor("waiting")}, compacted.Write{Key: "k", Content: contentFor("kept"), HandOver: true})
		brokertest.AdvanceTime(time.Second)
		saved := readEntries(t, n.MustCapture(t))
		if q := saved["q"]; len(q) != 2 || string(q[1].Content.Body()) != "waiting" || len(saved["map"]) != 1 {
			t.Fatalf("backup = %v", saved)
		}
		if e, err := compacted.FromStored(&saved["map"][0]); err != nil || string(e.Content.Body()) != "kept" {
			t.Errorf("entry = %+v, %v", e, err)
		}
	})
}

func TestRestoredSessionIsOfflineWithItsMessagesAndWithoutItsWill(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		connect := func(n *brokertest.Node, id string, expiry time.Duration) mqtt.Session {
			request := mqtt.Connect{ClientID: id, Expiry: expiry, Will: &mqtt.Will{Content: contentFor("will")}, Ended: func(mqtt.End) {}}
			s, err := n.MQTTSessions.Connect(t.Context(), n.Connect(t).Access(), "guest", request)
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		release := func(s mqtt.Session, want mq.Outcome) {
			c := brokertest.NewConfirms()
			if err := s.Release(t.Context(), 1, c, 1); err != nil {
				t.Fatal(err)
			}
			if brokertest.AdvanceTime(time.Second); c.Count() != 1 || c.Outcome(1) != want {
				t.Errorf("the release has the outcome %v, want %v", c.Outcome(1), want)
			}
		}
		source := brokertest.NewCluster(t, 2, 3).Nodes[0]
		connect(source, "transient", 0)
		for _, id := range []string{"restored", "active"} {
			if err := connect(source, id, time.Hour).Store(t.Context(), 1, &mq.Publish{Content: contentFor(id), Confirm: brokertest.NewConfirms()}); err != nil {
				t.Fatal(err)
			}
		}
		brokertest.AdvanceTime(time.Second)
		saved := readEntries(t, source.MustCapture(t))

		target := brokertest.NewCluster(t, 1, 1).Nodes[0]
		s := target.Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		active := connect(target, "active", time.Hour)
		saved.restore(t, target)
		brokertest.AdvanceTime(time.Minute)
		if all, err := target.MQTTSessions.List(t.Context(), "/", "active", 10); err != nil || len(all) != 1 || all[0].ClientID != "restored" || all[0].Node != "" {
			t.Errorf("sessions = %+v, %v; want only one, which is offline", all, err)
		}
		release(active, mq.Gone)
		release(connect(target, "restored", time.Hour), mq.Confirmed)
		if got := s.GetAll(t, "q"); !slices.Equal(got, []string{"restored"}) {
			t.Errorf("q has %q", got)
		}
	})
}
