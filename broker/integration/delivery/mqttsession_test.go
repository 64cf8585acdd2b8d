package delivery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/mqtt"
)

func TestMQTTSessionPresent(t *testing.T) {
	hour := mqtt.Connect{Expiry: time.Hour}
	for name, c := range map[string]struct {
		first, second mqtt.Connect
		disconnect    mqtt.Disconnect
		pause         time.Duration
		present       bool
	}{
		"resumed":                {first: hour, second: hour, present: true},
		"resumed without expiry": {first: hour, present: true},
		"clean start":            {first: hour, second: mqtt.Connect{CleanStart: true, Expiry: time.Hour}},
		"before its expiry":      {first: mqtt.Connect{Expiry: time.Second}, pause: 999 * time.Millisecond, present: true},
		"at its expiry":          {first: mqtt.Connect{Expiry: time.Second}, pause: time.Second},
		"ended by DISCONNECT":    {first: hour, disconnect: mqtt.Disconnect{Expiry: new(time.Duration(0))}},
		"extended by DISCONNECT": {first: mqtt.Connect{Expiry: time.Second}, disconnect: mqtt.Disconnect{Expiry: new(mqtt.Forever)}, pause: 5 * time.Second, present: true},
	} {
		t.Run(name, func(t *testing.T) {
			runWithDevices(t, func(t *testing.T, h *deviceCluster) {
				first := connectDevice(t, h.Nodes[1], c.first).checkPresent(false).subscribe()
				first.Close(c.disconnect)
				time.Sleep(c.pause)
				second := connectDevice(t, h.Nodes[2], c.second).checkPresent(c.present)
				if h.hasQueue() != c.present || second.Epoch() <= first.Epoch() {
					t.Errorf("has a queue: %v; epochs %d and %d", h.hasQueue(), first.Epoch(), second.Epoch())
				}
			})
		})
	}
}

func TestMQTTSessionExpiresUnderNewLeader(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		d := connectDevice(t, h.Nodes[2], mqtt.Connect{Expiry: 5 * time.Second}).subscribe()
		d.Close(mqtt.Disconnect{})
		time.Sleep(time.Second)
		h.kill(h.Nodes[0])
		if time.Sleep(3900 * time.Millisecond); !h.hasQueue() {
			t.Fatal("the session has expired early")
		}
		time.Sleep(300 * time.Millisecond)
		h.checkNoSession()
	})
}

func TestMQTTReconnectWritesNoMetadata(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		c := mqtt.Connect{Expiry: time.Hour, Will: offlineWill(time.Minute)}
		connectDevice(t, h.Nodes[2], c).subscribe().Close(mqtt.Disconnect{})
		time.Sleep(time.Second)
		index, applied := h.Nodes[0].View().Index(), h.Nodes[0].Shard(1).Applied()
		connectDevice(t, h.Nodes[1], c).checkPresent(true)
		if changes, entries := h.Nodes[0].View().Index()-index, h.Nodes[0].Shard(1).Applied()-applied; changes != 0 || entries != 1 {
			t.Errorf("%d metadata entries and %d others, want 0 and 1", changes, entries)
		}
	})
}

func TestMQTTSessionFollowsItsQueue(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		queue := mqtt.SessionQueue(deviceID)
		h.observer.MustDeclare(t, mq.QueueDeclare{Name: queue, Durable: true}) // as an import does
		connectDevice(t, h.Nodes[2], mqtt.Connect{Expiry: time.Hour}).checkPresent(true).Close(mqtt.Disconnect{})
		h.observer.MustChange(t, mq.QueueDelete{Name: queue})
		connectDevice(t, h.Nodes[2], mqtt.Connect{}).checkPresent(false).Close(mqtt.Disconnect{})
		time.Sleep(time.Second)
		h.observer.MustDeclare(t, mq.QueueDeclare{Name: queue, Durable: true})
		connectDevice(t, h.Nodes[2], mqtt.Connect{CleanStart: true}).checkPresent(false).Close(mqtt.Disconnect{})
		time.Sleep(time.Second)
		h.checkNoSession()
	})
}

func TestMQTTSessionNeedsPermissionForItsQueue(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		owner := connectDevice(t, h.Nodes[2], mqtt.Connect{Expiry: time.Hour}).subscribe()
		if _, err := h.Nodes[0].Propose(t.Context(), meta.UserPut{Name: "other"}, meta.PermissionSet{User: "other", VHost: "/", Write: ".*"}); err != nil {
			t.Fatal(err)
		}
		for _, c := range []mqtt.Connect{{CleanStart: true}, {Expiry: time.Second}} {
			_, err := tryConnect(t, h.Nodes[1], "other", c)
			checkMQTTError(t, err, mq.AccessRefused)
		}
		owner.checkEnd(0)
	})
}

func TestMQTTLateRefusalNeitherEndsNorExtendsSession(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		connectDevice(t, h.Nodes[2], mqtt.Connect{Expiry: 5 * time.Second}).subscribe().Close(mqtt.Disconnect{})
		time.Sleep(3 * time.Second)
		connectDevice(t, h.Nodes[1], mqtt.Connect{}).Close(mqtt.Disconnect{KeepExpiry: true})
		time.Sleep(time.Second)
		if !h.hasQueue() {
			t.Fatal("the refused connection has ended the session")
		}
		time.Sleep(2 * time.Second)
		h.checkNoSession()
	})
}

func checkMQTTError(t *testing.T, err error, want mq.Code) {
	t.Helper()
	if e, ok := errors.AsType[*mq.Error](err); !ok || e.Code != want {
		t.Fatalf("error %v, want code %d", err, want)
	}
}

func TestMQTTWill(t *testing.T) {
	hour := mqtt.Connect{Expiry: time.Hour}
	drop := func(_ *deviceCluster, d *device) { d.Close(mqtt.Disconnect{}) }
	takeOver := func(c mqtt.Connect) func(*deviceCluster, *device) {
		return func(h *deviceCluster, d *device) {
			connectDevice(h.T, h.Nodes[1], c)
			d.checkEnd(mqtt.TakenOver)
		}
	}
	const never = -1
	for name, c := range map[string]struct {
		expiry, delay, publishedAfter time.Duration
		end                           func(*deviceCluster, *device)
	}{
		"lost connection":        {end: drop},
		"delay":                  {time.Hour, 3 * time.Second, 3 * time.Second, drop},
		"expiry before delay":    {2 * time.Second, time.Hour, 2 * time.Second, drop},
		"delay without expiry":   {0, time.Hour, 0, drop},
		"killed node":            {end: func(h *deviceCluster, _ *device) { h.kill(h.Nodes[2]) }},
		"killed node, and delay": {time.Hour, 3 * time.Second, 3 * time.Second, func(h *deviceCluster, _ *device) { h.kill(h.Nodes[2]) }},
		"takeover":               {time.Hour, 0, 0, takeOver(hour)},
		"takeover in the delay":  {time.Hour, 3 * time.Second, never, takeOver(hour)},
		"clean start":            {time.Hour, time.Hour, 0, takeOver(mqtt.Connect{CleanStart: true})},
		"DISCONNECT, and a slow close": {0, 0, never, func(h *deviceCluster, d *device) {
			d.AnnounceClose(mqtt.Disconnect{DiscardWill: true})
			connectDevice(h.T, h.Nodes[1], hour)
		}},
		"DISCONNECT, and an immediate CONNECT": {0, 0, never, func(h *deviceCluster, d *device) {
			h.SetCommitDelay(1, 100*time.Millisecond)
			d.Close(mqtt.Disconnect{DiscardWill: true})
			connectDevice(h.T, h.Nodes[1], hour)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runWithDevices(t, func(t *testing.T, h *deviceCluster) {
				time.Sleep(time.Second)
				c.end(h, connectDevice(t, h.Nodes[2], mqtt.Connect{Expiry: c.expiry, Will: offlineWill(c.delay)}))
				if c.publishedAfter == never {
					h.checkObserved(10 * time.Second)
					return
				}
				if c.publishedAfter > 0 {
					h.checkObserved(c.publishedAfter - time.Millisecond)
				}
				h.checkObserved(1500*time.Millisecond, "offline")
				h.checkObserved(10*time.Second, "offline")
				if got := h.retainedPayload(); got != "offline" {
					t.Errorf("retained %q", got)
				}
			})
		})
	}
}

func TestMQTTWillExpiresFromItsPublication(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		will := mqtt.Message{Topic: deviceTopic, Payload: []byte("offline"), HasExpiry: true, ExpirySeconds: 3, ReceivedMs: time.Now().UnixMilli()}
		d := connectDevice(t, h.Nodes[2], mqtt.Connect{Will: &mqtt.Will{Content: will.Encode("amq.topic")}})
		time.Sleep(5 * time.Second)
		d.Close(mqtt.Disconnect{})
		h.checkObserved(time.Second, "offline")
		will = mqtt.Decode(h.observed.All()[0].Content)
		if seconds, _ := will.Remaining(time.Now().UnixMilli()); seconds != 2 {
			t.Errorf("%d seconds remain, want 2", seconds)
		}
	})
}

// forEachInterruption runs test once for each frame that the last node sends after test has called arm. That frame
// and all later ones are held back until test calls resume.
func forEachInterruption(t *testing.T, test func(t *testing.T, h *deviceCluster, arm, resume func())) {
	for frames, interrupted := 0, true; interrupted && !t.Failed(); frames++ {
		t.Run(fmt.Sprint("after ", frames, " frames"), func(t *testing.T) {
			runWithDevices(t, func(t *testing.T, h *deviceCluster) {
				held := &heldMQTTFrames{deviceCluster: h, passing: frames}
				test(t, h, held.arm, held.resume)
				h.Mu.Lock()
				defer h.Mu.Unlock()
				interrupted = held.passing < 0
			})
		})
	}
}

type heldMQTTFrames struct {
	*deviceCluster
	passing int
	sends   []func()
}

func (h *heldMQTTFrames) arm() {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	passing := h.passing
	deadline := time.Now().Add(time.Millisecond) // later frames are periodic
	h.HoldFrame = func(from, to mq.NodeID, frame []byte) bool {
		if from != h.Nodes[2].ID || to == from {
			return false
		}
		if passing--; passing >= 0 || h.sends == nil && time.Now().After(deadline) {
			return false
		}
		frame, h.passing = append([]byte(nil), frame...), -1
		h.sends = append(h.sends, func() { h.Node(to).EnqueueFrame(brokertest.Frame{From: from, Frame: frame}) })
		return true
	}
}

func (h *heldMQTTFrames) resume() {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.HoldFrame = nil
	for _, send := range h.sends {
		send()
	}
}

func TestMQTTSessionEndSurvivesCrashAtAnyStep(t *testing.T) {
	forEachInterruption(t, func(t *testing.T, h *deviceCluster, arm, _ func()) {
		d := connectDevice(t, h.Nodes[2], mqtt.Connect{Expiry: time.Second, Will: offlineWill(0)}).subscribe()
		d.checkOutcome(d.store(2, deviceMessage("a", false)), mq.Confirmed)
		d.checkOutcome(d.store(1, deviceMessage("b", true)), mq.Confirmed)
		arm()
		d.Close(mqtt.Disconnect{Expiry: new(time.Duration(0))})
		time.Sleep(10 * time.Millisecond)
		h.kill(h.Nodes[2])
		h.checkObserved(5*time.Second, "offline", "a", "b")
		h.checkNoSession()
	})
}

// The node of a closed connection stalls, and goes on after the device has a new session on another node.
func TestMQTTStalledNodeLeavesNextSessionAlone(t *testing.T) {
	forEachInterruption(t, func(t *testing.T, h *deviceCluster, arm, resume func()) {
		old := connectDevice(t, h.Nodes[2], mqtt.Connect{Expiry: time.Second, Will: offlineWill(0)}).subscribe()
		if err := h.Nodes[1].Retained.Set(t.Context(), "/", deviceTopic, deviceMessage("first", true), 0); err != nil {
			t.Fatal(err)
		}
		arm()
		old.Close(mqtt.Disconnect{Expiry: new(time.Duration(0))})
		time.Sleep(10 * time.Millisecond)
		d := connectDevice(t, h.Nodes[1], mqtt.Connect{CleanStart: true, Expiry: time.Hour}).subscribe()
		d.checkOutcome(d.store(1, deviceMessage("online", true)), mq.Confirmed)
		d.checkOutcome(d.release(1), mq.Confirmed)
		d.checkOutcome(d.store(2, deviceMessage("unreleased", false)), mq.Confirmed)
		resume()
		h.checkObserved(5*time.Second, "offline", "online")
		if got := h.retainedPayload(); got != "online" || !h.hasQueue() {
			t.Errorf("retained %q; the session has a queue: %v", got, h.hasQueue())
		}
		d.checkOutcome(d.release(2), mq.Confirmed)
	})
}

func TestMQTTReleaseSurvivesCrashAtAnyStep(t *testing.T) {
	forEachInterruption(t, func(t *testing.T, h *deviceCluster, arm, _ func()) {
		c, message := mqtt.Connect{Expiry: time.Hour}, deviceMessage("once", true)
		d := connectDevice(t, h.Nodes[2], c)
		arm()
		received := d.store(7, message) == mq.Confirmed
		var releasing sync.WaitGroup
		if received {
			releasing.Go(func() { d.release(7) })
			defer releasing.Wait()
		}
		time.Sleep(10 * time.Millisecond)
		h.kill(h.Nodes[2])
		next := connectDevice(t, h.Nodes[1], c)
		if !received {
			next.checkOutcome(next.store(7, message), mq.Confirmed)
		}
		if o := next.release(7); o != mq.Confirmed && o != mq.Gone {
			t.Fatalf("outcome %d", o)
		}
		h.checkObserved(time.Second, "once")
		if got := h.retainedPayload(); got != "once" {
			t.Errorf("retained %q", got)
		}
	})
}

func TestMQTTMessageIsPublishedAtItsRelease(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		d := connectDevice(t, h.Nodes[2], mqtt.Connect{Expiry: time.Hour})
		d.checkOutcome(d.store(1, deviceMessage("a", false)), mq.Confirmed)
		d.checkOutcome(d.store(1, deviceMessage("repeated", false)), mq.Confirmed)
		h.checkObserved(time.Second)
		h.kill(h.Nodes[0])
		d.checkOutcome(d.release(1), mq.Confirmed)
		d.checkOutcome(d.release(1), mq.Gone)
		d.checkOutcome(d.store(1, deviceMessage("b", false)), mq.Confirmed)
		d.checkOutcome(d.release(1), mq.Confirmed)
		h.checkObserved(10*time.Second, "a", "b")
	})
}

func TestMQTTReleaseAwaitsOnlyCommits(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		d := connectDevice(t, h.Nodes[2], mqtt.Connect{Expiry: time.Hour})
		d.checkOutcome(d.store(1, deviceMessage("a", false)), mq.Confirmed)
		time.Sleep(time.Second)

		began := time.Now()
		d.checkOutcome(d.release(1), mq.Confirmed)
		if took := time.Since(began); took >= 5*time.Millisecond {
			t.Errorf("the release took %v of simulated time", took)
		}
	})
}

func TestMQTTFormerOwnerIsFenced(t *testing.T) {
	for name, act := range map[string]func(*device) bool{
		"store":   func(d *device) bool { return d.store(2, deviceMessage("late", false)) == mq.Confirmed },
		"release": func(d *device) bool { return d.release(1) == mq.Confirmed },
		"edit":    func(d *device) bool { return d.Edit(d.t.Context(), d.declareQueue) == nil },
	} {
		t.Run(name, func(t *testing.T) {
			runWithDevices(t, func(t *testing.T, h *deviceCluster) {
				c := mqtt.Connect{Expiry: time.Hour}
				old := connectDevice(t, h.Nodes[2], c)
				old.checkOutcome(old.store(1, deviceMessage("a", true)), mq.Confirmed)
				h.Disconnect(h.Nodes[1], h.Nodes[2])
				d := connectDevice(t, h.Nodes[1], c)
				old.checkEnd(0)
				if act(old) {
					t.Error("the former owner has succeeded")
				}
				old.checkEnd(mqtt.TakenOver)
				old.Close(mqtt.Disconnect{Expiry: new(time.Duration(0))})
				h.checkObserved(time.Second)
				d.checkOutcome(d.release(2), mq.Gone)
				d.checkOutcome(d.release(1), mq.Confirmed)
			})
		})
	}
}

func TestMQTTTakeoverWaitsForEdit(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		old := connectDevice(t, h.Nodes[2], mqtt.Connect{Expiry: time.Hour})
		var editing sync.WaitGroup
		editing.Go(func() {
			_ = old.Edit(t.Context(), func(ctx context.Context) error { // the new session shows the result
				time.Sleep(3 * time.Second)
				return old.declareQueue(ctx)
			})
		})
		synctest.Wait()
		connectDevice(t, h.Nodes[1], mqtt.Connect{CleanStart: true})
		if editing.Wait(); h.hasQueue() {
			t.Error("the former owner has declared a queue for the new session")
		}
	})
}

func TestMQTTOwnerFinishesItsPacketsDuringTakeover(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		old := connectDevice(t, h.Nodes[2], mqtt.Connect{Expiry: time.Hour, Will: offlineWill(0)})
		var connecting sync.WaitGroup
		defer connecting.Wait()
		connecting.Go(func() { connectDevice(t, h.Nodes[1], mqtt.Connect{Expiry: time.Hour}) })
		time.Sleep(100 * time.Millisecond)
		old.checkEnd(mqtt.TakenOver)
		old.subscribe().checkOutcome(old.store(1, deviceMessage("last", false)), mq.Confirmed)
		old.checkOutcome(old.release(1), mq.Confirmed)
		old.Close(mqtt.Disconnect{DiscardWill: true})
		h.checkObserved(5*time.Second, "last")
	})
}

func TestMQTTStoreDuringEdit(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		d := connectDevice(t, h.Nodes[2], mqtt.Connect{Expiry: time.Hour})
		var storing sync.WaitGroup
		var outcome mq.Outcome
		err := d.Edit(t.Context(), func(context.Context) error {
			storing.Go(func() { outcome = d.store(1, deviceMessage("a", false)) })
			time.Sleep(100 * time.Millisecond)
			return nil
		})
		if storing.Wait(); err != nil || outcome != mq.Confirmed {
			t.Errorf("the edit returned %v, and the message's outcome is %d", err, outcome)
		}
	})
}

func TestMQTTFightOverClientIDIsSlowed(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		connectRepeatedly := func(closes bool) time.Duration {
			start := time.Now()
			for i := range 10 {
				d := connectDevice(t, h.Nodes[i%3], mqtt.Connect{})
				if closes {
					d.Close(mqtt.Disconnect{})
				}
			}
			return time.Since(start)
		}
		if took := connectRepeatedly(true); took > 100*time.Millisecond {
			t.Errorf("one device took %v", took)
		}
		for range 3 {
			if took := connectRepeatedly(false); took > 11*time.Second { // each takeover waits a second for the connection
				t.Errorf("a burst of takeovers took %v", took)
			}
		}
		if took := connectRepeatedly(false); took < 15*time.Second {
			t.Errorf("two devices took only %v", took)
		}
	})
}

func TestMQTTNodeWithoutMajority(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		n := h.Nodes[2]
		d := connectDevice(t, n, mqtt.Connect{})
		late := n.Connect(t)
		h.Disconnect(n, h.Nodes[0])
		h.Disconnect(n, h.Nodes[1])
		start := time.Now()
		_, err := n.ConnectMQTT(t.Context(), late.Session, mqtt.Connect{ClientID: "late", Ended: func(mqtt.End) {}})
		if checkMQTTError(t, err, mq.InternalError); time.Since(start) > 5*time.Second {
			t.Errorf("the refusal took %v", time.Since(start))
		}
		d.checkEnd(0)
		time.Sleep(7 * time.Second)
		d.checkEnd(mqtt.Unavailable)
	})
}

// A CONNECT times out, and its write is committed afterwards.
func TestMQTTRefusedClientOwnsNothing(t *testing.T) {
	forEachInterruption(t, func(t *testing.T, h *deviceCluster, arm, resume func()) {
		connectDevice(t, h.Nodes[2], mqtt.Connect{}).Close(mqtt.Disconnect{})
		time.Sleep(time.Second)
		s := h.Nodes[2].Connect(t)
		arm()
		if d, err := h.Nodes[2].ConnectMQTT(t.Context(), s.Session, mqtt.Connect{ClientID: deviceID, Will: offlineWill(0), Ended: func(mqtt.End) {}}); err == nil {
			d.Close(mqtt.Disconnect{DiscardWill: true})
		}
		resume()
		h.checkObserved(5 * time.Second)
		if h.checkNoSession(); h.Nodes[2].MQTTSessions.Connected() != 0 {
			t.Error("the node still has the client")
		}
	})
}

func TestMQTTSessionsAreListedInPages(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		var want, got []string
		for i := range 40 {
			id, node := fmt.Sprintf("c%02d", i), ""
			switch i % 3 {
			case 0:
				h.observer.MustDeclare(t, mq.QueueDeclare{Name: mqtt.ImportedQueue(id), Durable: true})
			case 1:
				connectDevice(t, h.Nodes[2], mqtt.Connect{ClientID: id, Expiry: time.Hour}).Close(mqtt.Disconnect{})
			default:
				node = "node3"
				connectDevice(t, h.Nodes[2], mqtt.Connect{ClientID: id})
			}
			want = append(want, id+"@"+node)
		}
		time.Sleep(time.Second)
		for after := ""; ; {
			page, err := h.Nodes[1].MQTTSessions.List(t.Context(), "/", after, 2)
			if err != nil || len(page) > 2 {
				t.Fatal(page, err)
			} else if len(page) == 0 {
				break
			}
			for _, s := range page {
				got, after = append(got, s.ClientID+"@"+s.Node), s.ClientID
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("listed %v, want %v", got, want)
		}
	})
}

func TestMQTTSessionIsDeletedWhileConnected(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		d := connectDevice(t, h.Nodes[2], mqtt.Connect{Expiry: time.Hour, Will: offlineWill(time.Hour)}).subscribe()
		if err := h.Nodes[1].MQTTSessions.Delete(t.Context(), "/", deviceID); err != nil {
			t.Fatal(err)
		}
		d.checkEnd(mqtt.Deleted)
		h.checkNoSession()
		h.checkObserved(time.Second, "offline")
		checkMQTTError(t, h.Nodes[1].MQTTSessions.Delete(t.Context(), "/", deviceID), mq.NotFound)
	})
}

func TestMQTTWillForFullQueueDoesNotLockDeviceOut(t *testing.T) {
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		args := mq.Table{{Key: "x-max-length", Value: int32(0)}, {Key: "x-overflow", Value: "reject-publish"}}
		h.observer.MustChange(t, mq.QueueDeclare{Name: "full", Durable: true, Args: args}, mq.QueueBind{Queue: "full", Exchange: "amq.topic", RoutingKey: "#"})
		connectDevice(t, h.Nodes[2], mqtt.Connect{Will: offlineWill(0)}).Close(mqtt.Disconnect{})
		connectDevice(t, h.Nodes[1], mqtt.Connect{})
		h.checkObserved(time.Second, "offline")
		time.Sleep(time.Minute)
		if !slices.ContainsFunc(h.Nodes, func(n *brokertest.Node) bool {
			return slices.ContainsFunc(n.Stalls(), func(s shard.Stall) bool { return s.Kind == shard.Published })
		}) {
			t.Error("no node reports the waiting will")
		}
	})
}

func TestMQTTCrowdReturnsAfterKill(t *testing.T) {
	const devices, concurrency = 1500, 500
	runWithDevices(t, func(t *testing.T, h *deviceCluster) {
		h.SetCommitDelay(1, 5*time.Millisecond)
		connectAll := func(n *brokertest.Node) {
			s := n.Connect(t)
			var connecting sync.WaitGroup
			for first := range concurrency {
				connecting.Go(func() {
					for i := first; i < devices; i += concurrency {
						id := fmt.Sprint(i)
						will := mqtt.Message{Topic: id, Payload: []byte(id), QoS: 1, Retain: i%2 == 0}
						c := mqtt.Connect{ClientID: id, Expiry: time.Hour, Will: &mqtt.Will{Content: will.Encode("amq.topic")}, Ended: func(mqtt.End) {}}
						if _, err := n.ConnectMQTT(t.Context(), s.Session, c); err != nil {
							t.Error(err)
						}
					}
				})
			}
			connecting.Wait()
		}
		connectAll(h.Nodes[2])
		h.kill(h.Nodes[2])
		start := time.Now()
		connectAll(h.Nodes[1])
		if took := time.Since(start); took > 5*time.Second {
			t.Errorf("the devices were back after %v", took)
		}
		time.Sleep(10 * time.Second)
		wills, distinct := h.observed.All(), map[string]bool{}
		for _, d := range wills {
			distinct[string(d.Content.Body())] = true
		}
		if len(wills) != devices || len(distinct) != devices {
			t.Errorf("%d wills of %d devices, want %d", len(wills), len(distinct), devices)
		}
	})
}
