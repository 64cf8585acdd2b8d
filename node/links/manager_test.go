package links

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/bridge"
	"warren/bridge/uri"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

const (
	shortWait = time.Second // includes the 300 ms that a fake link takes to stop
	longWait  = 2 * time.Minute
)

func TestLinksWithoutQueueLeaderSpreadEvenly(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		var ops []meta.Op
		for i := range opsMax + 2 {
			ops = append(ops, setShovel(fmt.Sprint(i), "1"))
		}
		c.apply(ops...)
		counts := map[string]int{}
		for _, event := range c.eventsAfter(shortWait) {
			counts[event[:2]]++
		}
		if want := map[string]int{"n1": 334, "n2": 334, "n3": 334}; !maps.Equal(counts, want) {
			t.Errorf("got %v, want %v", counts, want)
		}
	})
}

func TestLinkWaitsForServingNode(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		writeLocked(c, &c.queueLeader, "n1")
		writeLocked(c, &c.nodes["n2"].notServing, true)
		writeLocked(c, &c.nodes["n3"].isolated, true)
		c.apply(meta.BeginMaintenance("n1"), setShovel("s", "1"))
		c.wantEvents(time.Minute)
		if s := c.linkStatus(); s.State != api.LinkStarting || s.Node != "" || s.Reason == "" || s.Fields["value"] != "1" {
			t.Errorf("status = %+v, want starting, with a reason and no node", s)
		}
		writeLocked(c, &c.nodes["n2"].notServing, false)
		c.wantEvents(shortWait, "n2 runs s=1")
	})
}

func TestTakeoverPreservesState(t *testing.T) {
	for name, removeOwner := range map[string]func(*fakeNode){
		"kill":     (*fakeNode).kill,
		"stop":     func(n *fakeNode) { n.stop() },
		"drain":    func(n *fakeNode) { n.apply(meta.BeginMaintenance("n2")) },
		"stop_app": func(n *fakeNode) { writeLocked(n.fakeCluster, &n.notServing, true) },
	} {
		t.Run(name, func(t *testing.T) {
			withFakeCluster(t, func(c *fakeCluster) {
				c.startLinkOn("n2")
				oldHost := c.linkHost()
				if err := oldHost.Save(c.t.Context(), []byte("saved")); err != nil {
					t.Fatal(err)
				}
				removeOwner(c.nodes["n2"])
				c.wantEvents(shortWait, "n2 stops s", "n1 runs s=1")
				if h := c.linkHost(); string(h.State()) != "saved" || h.Epoch() <= oldHost.Epoch() {
					t.Errorf("state = %q, epoch = %d; want the saved state and an epoch above %d", h.State(), h.Epoch(), oldHost.Epoch())
				}
				if !c.nodes["n2"].manager.Idle() || c.nodes["n1"].manager.Idle() {
					t.Error("want n2 idle and n1 busy after the takeover")
				}
			})
		})
	}
}

func TestIsolatedOwnerStopsAndIgnoresStaleView(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		c.startLinkOn("n2")
		n2 := c.nodes["n2"]
		writeLocked(c, &n2.isolated, true)
		if s := c.linkStatus(); s.State != api.LinkUnknown || s.Node != "n2" {
			t.Errorf("status = %+v, want unknown on n2", s)
		}
		c.wantEvents(leaseDuration - 2*renewInterval)
		c.wantEvents(2*renewInterval+shortWait, "n2 stops s")
		c.apply(meta.IncarnationEnd{Incarnation: n2.incarnation})
		c.wantEvents(time.Minute, "n1 runs s=1")
		writeLocked(c, &n2.isolated, false)
		n2.beginIncarnation()
		c.wantEvents(time.Minute)
	})
}

func TestOwnerResumesAfterLeaderOutage(t *testing.T) {
	for outage, want := range map[time.Duration][]string{3 * time.Second: nil, 7 * time.Second: {"n2 stops s", "n2 runs s=1"}} {
		withFakeCluster(t, func(c *fakeCluster) {
			c.startLinkOn("n2")
			writeLocked(c, &c.nodes["n2"].isolated, true)
			<-time.After(outage)
			writeLocked(c, &c.nodes["n2"].isolated, false)
			c.wantEvents(time.Minute, want...)
		})
	}
}

func TestLinkRestartsOnChangeOrRequest(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		writeLocked(c, &c.removeFunc, func(context.Context) error { return nil })
		c.startLinkOn("n2")
		c.apply(setShovel("s", "1"), meta.VHostPut{Name: "other"})
		c.wantEvents(time.Minute)
		c.apply(setShovel("s", "2"))
		c.wantEvents(shortWait, "n2 stops s", "n2 runs s=2")
		if err := c.nodes["n3"].manager.Restart(c.t.Context(), shovelID("s")); err != nil {
			t.Fatal(err)
		}
		c.wantEvents(shortWait, "n2 stops s", "n2 runs s=2")
		if e, ok := errors.AsType[*mq.Error](c.nodes["n3"].manager.Restart(c.t.Context(), shovelID("absent"))); !ok || e.Code != mq.NotFound {
			t.Errorf("Restart of a missing link = %v, want NotFound", e)
		}
	})
}

func TestReconnectBackoff(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		var starts []time.Time
		c.runFunc = func(context.Context, bridge.Host, string) error {
			writeLocked(c, &starts, append(starts, time.Now()))
			return errors.New("cannot reach amqp://user:secret@host")
		}
		c.apply(setShovel("s", "1"))
		c.eventsAfter(12 * time.Second)
		var delays []time.Duration
		for all := readLocked(c, &starts); len(all) > 1; all = all[1:] {
			delays = append(delays, all[1].Sub(all[0]))
		}
		if got, want := fmt.Sprint(delays), "[100ms 200ms 400ms 800ms 5s 5s]"; got != want {
			t.Errorf("delays %s, want %s", got, want)
		}
		failedStatus := c.linkStatus()
		if failedStatus.State != api.LinkTerminated || !strings.HasPrefix(failedStatus.Reason, "cannot reach") || failedStatus.Since.After(starts[0]) {
			t.Errorf("status = %+v, want terminated with the connection error", failedStatus)
		}
		if log := c.logOutput(); strings.Count(log, "link failed") != 1 || strings.Contains(log+failedStatus.Reason, "secret") {
			t.Errorf("want one logged failure and no password; reason %q, log:\n%s", failedStatus.Reason, log)
		}
		writeLocked(c, &c.runFunc, nil)
		c.eventsAfter(5 * time.Second)
		if s := c.linkStatus(); s.State != api.LinkRunning || s.Reason != "" || s.LastError != failedStatus.Reason {
			t.Errorf("status after the reconnect = %+v, want running with the last error kept", s)
		}
	})
}

func TestNoReconnectWithZeroDelay(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		c.runFunc = func(context.Context, bridge.Host, string) error { return errors.New("refused") }
		c.apply(setShovel("s", "once"))
		c.wantEvents(longWait, "n1 runs s=once")
		if s := c.linkStatus(); s.State != api.LinkTerminated || s.Reason != "refused" {
			t.Errorf("status = %+v, want terminated with the link's error", s)
		}
	})
}

func TestReconnectResetsProgressExceptCounters(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		c.runFunc = func(_ context.Context, h bridge.Host, _ string) error {
			h.Report(func(p *bridge.Progress) {
				*p = bridge.Progress{Running: true, Forwarded: 7, InDoubt: 2, Pending: 3, Blocked: "alarm", Fields: map[string]string{"uri": "x"}}
			})
			writeLocked(c, &c.runFunc, nil)
			return errors.New("reset")
		}
		c.apply(setShovel("s", "1"))
		c.eventsAfter(shortWait)
		if s := c.linkStatus(); s.Progress != (api.LinkProgress{Forwarded: 7, InDoubt: 2, Backlog: -1, Remaining: -1}) || len(s.Fields) != 1 {
			t.Errorf("status = %+v, want only the counters kept", s)
		}
	})
}

func TestNextAttemptSeesInFlightSave(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		c.runFunc = func(ctx context.Context, h bridge.Host, _ string) error {
			writeLocked(c, &c.runFunc, nil)
			writeLocked(c, &c.nodes["n1"].loseSave, true)
			return h.Save(ctx, []byte("late"))
		}
		c.apply(setShovel("s", "1"))
		c.wantEvents(shortWait, "n1 runs s=1", "n1 runs s=1")
		if state := c.linkHost().State(); string(state) != "late" {
			t.Errorf("state = %q, want that of the in-flight Save", state)
		}
	})
}

func TestRestartKeepsFinalSave(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		c.runFunc = func(ctx context.Context, h bridge.Host, _ string) error {
			writeLocked(c, &c.runFunc, nil)
			if err := h.Save(ctx, []byte("early")); err != nil {
				return err
			}
			<-ctx.Done()
			return h.Save(context.WithoutCancel(ctx), []byte("final"))
		}
		c.apply(setShovel("s", "1"))
		c.eventsAfter(shortWait)
		if err := c.nodes["n1"].manager.Restart(c.t.Context(), shovelID("s")); err != nil {
			t.Fatal(err)
		}
		c.eventsAfter(shortWait)
		if state := c.linkHost().State(); string(state) != "final" {
			t.Errorf("state = %q, want what the stopping run saved", state)
		}
	})
}

func TestFinishedLinkDeletedUnlessChanged(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		writeLocked(c, &c.removeFunc, func(context.Context) error { return nil })
		c.runFunc = func(_ context.Context, _ bridge.Host, value string) error {
			if value == "1" {
				c.apply(setShovel("s", "2"))
			}
			return bridge.ErrFinished
		}
		c.apply(setShovel("s", "1"))
		c.wantEvents(time.Minute, "n1 runs s=1", "n1 runs s=2", "n1 removes s")
		if c.latestView().HasLinks() {
			t.Error("the finished link is still in the metadata")
		}
	})
}

func TestHungLinkCanBeDeleted(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		c.runFunc = func(context.Context, bridge.Host, string) error {
			<-c.t.Context().Done()
			return nil
		}
		c.startLinkOn("n2")
		c.apply(clearShovel("s"))
		c.eventsAfter(0)
		if all, _ := c.nodes["n1"].manager.List(c.t.Context()); len(all)+len(c.nodes["n2"].manager.Local()) > 0 {
			t.Error("the link is still listed")
		}
		c.eventsAfter(stopGrace + shortWait)
		if err := c.linkHost().Save(c.t.Context(), nil); !errors.Is(err, context.Canceled) || c.latestView().HasLinks() {
			t.Errorf("Save = %v, link record = %v; want context.Canceled and no record", err, c.latestView().Link(shovelID("s")))
		}
	})
}

func TestRemoveIsRetriedAndTakenOver(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		failure := errors.New("the peer is down")
		writeLocked(c, &c.removeFunc, func(context.Context) error { return readLocked(c, &failure) })
		c.startLinkOn("n2")
		c.apply(clearShovel("s"))
		c.wantEvents(2*time.Second, "n2 stops s", "n2 removes s", "n2 removes s")
		c.nodes["n2"].kill()
		writeLocked(c, &failure, nil)
		c.wantEvents(longWait, "n1 removes s")
		if c.latestView().HasLinks() {
			t.Error("the deleted link's record is still in the metadata")
		}
	})
}

func TestRemoveGivesUp(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		writeLocked(c, &c.removeFunc, func(context.Context) error { return errors.New("the peer is down") })
		c.nodes["n2"].stop() // simulating an hour is faster with one node
		c.nodes["n3"].stop()
		c.startLinkOn("n1")
		c.apply(clearShovel("s"))
		c.eventsAfter(removeGiveUpAfter + 2*removeDelayMax)
		if c.latestView().HasLinks() || !strings.Contains(c.logOutput(), "gave up") {
			t.Errorf("link record = %v, want none and a logged warning; log:\n%s", c.latestView().Link(shovelID("s")), c.logOutput())
		}
	})
}

func TestRecreatedLinkWaitsForRemove(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		c.removeFunc = func(ctx context.Context) error {
			<-ctx.Done()
			<-time.After(300 * time.Millisecond)
			c.recordEvent("remove ends")
			return ctx.Err()
		}
		c.startLinkOn("n2")
		c.apply(clearShovel("s"))
		c.wantEvents(shortWait, "n2 stops s", "n2 removes s")
		c.apply(setShovel("s", "1"))
		c.wantEvents(longWait, "remove ends", "n2 runs s=1")
	})
}

func TestRemoveNotRetriedOnStaleView(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		writeLocked(c, &c.removeFunc, func(context.Context) error { return errors.New("the peer is down") })
		c.startLinkOn("n2")
		c.apply(clearShovel("s"))
		c.wantEvents(shortWait, "n2 stops s", "n2 removes s")
		writeLocked(c, &c.nodes["n2"].isolated, true)
		c.apply(setShovel("s", "1"))
		c.wantEvents(time.Minute)
	})
}

func TestUnknownLinkRecordDropped(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		c.apply(meta.LinkAssign{ID: shovelID("s")})
		c.eventsAfter(shortWait)
		if c.latestView().HasLinks() || !strings.Contains(c.logOutput(), "may remain") {
			t.Errorf("link record = %v, want none and a logged warning; log:\n%s", c.latestView().Link(shovelID("s")), c.logOutput())
		}
	})
}

func TestQueueChurnLimitsLinkDerivation(t *testing.T) {
	withFakeCluster(t, func(c *fakeCluster) {
		queues := 0
		churnQueues := func(setupOp meta.Op) (derivations int) {
			c.apply(setupOp)
			c.eventsAfter(shortWait)
			before := readLocked(c, &c.deriveCount)
			for range 1000 {
				queues++
				c.apply(meta.QueueDeclare{VHost: "/", Name: fmt.Sprint(queues), Durable: true, Group: 1})
				<-time.After(time.Millisecond)
			}
			c.eventsAfter(shortWait)
			return readLocked(c, &c.deriveCount) - before
		}
		if withoutLinks, withShovel := churnQueues(meta.VHostPut{Name: "other"}), churnQueues(setShovel("s", "1")); withoutLinks+withShovel > 0 {
			t.Errorf("links were derived %d times without any link, and %d times with a shovel", withoutLinks, withShovel)
		}
		upstream := meta.ParameterSet{Parameter: meta.Parameter{VHost: "/", Component: "federation-upstream", Name: "u", Value: "1"}}
		if derivations, limit := churnQueues(upstream), 2*len(c.nodes)*int(time.Second/pauseMin+2); derivations == 0 || derivations > limit {
			t.Errorf("derived %d times with an upstream, want 1 to %d", derivations, limit)
		}
	})
}

func TestCheckReportsKeyOfForbiddenURI(t *testing.T) {
	m := New(Config{Log: slog.New(slog.DiscardHandler), CheckURI: func(u uri.URI, _ string) error {
		if u.Host() == "forbidden" {
			return errors.New("the host is not allowed")
		}
		return nil
	}})
	check := func(component, host string) ([]api.LinkUse, error) {
		return m.Check(component, "/", []byte(`{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://`+host+`"}`))
	}
	readsSource := func(u api.LinkUse) bool { return u.Name == "in" && u.Permission == "read" }
	if uses, err := check("shovel", "allowed"); err != nil || !slices.ContainsFunc(uses, readsSource) {
		t.Errorf("Check = %+v, %v; want read permission on the source queue", uses, err)
	}
	if _, err := check("shovel", "forbidden"); err == nil || !strings.Contains(err.Error(), "dest-uri: the host is not allowed") {
		t.Errorf("Check with a forbidden host = %v, want an error that names dest-uri", err)
	}
	if _, err := check("unknown", "allowed"); err == nil || !strings.Contains(err.Error(), "shovel") {
		t.Errorf("Check of an unknown component = %v, want an error that lists the valid ones", err)
	}
}

func TestLenientCheckLogsIneffectiveOption(t *testing.T) {
	for _, query := range []string{"verify=verify_peer", "frame_max=1024"} {
		var log strings.Builder
		m := New(Config{Log: slog.New(slog.NewTextHandler(&log, nil)), CheckURI: func(uri.URI, string) error { return nil }})
		p := meta.Parameter{Component: "federation-upstream", VHost: "/", Name: "u", Value: `{"uri": "amqp://u:s3cret@h?` + query + `"}`}
		if _, err := m.CheckParameter(p, false); err == nil {
			t.Errorf("%s: the strict check passed", query)
		}
		if _, err := m.CheckParameter(p, true); err != nil || !strings.Contains(log.String(), "cannot take effect") || strings.Contains(log.String(), "s3cret") {
			t.Errorf("%s: the lenient check returned %v and logged %q; want only a warning without the password", query, err, &log)
		}
	}
}
