package history

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/management/diagnosis"
	"warren/management/timeline"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

func (r *Recorder) refuseLogin(user, address string) {
	r.NoteAudit(mq.Event{Action: mq.ActionLogin, By: mq.Author{User: user, Address: address}, Result: mq.EventRefused, Reason: "why"})
}

func (r *Recorder) miss(user, action, exchange string) {
	e := mq.Errorf(mq.NotFound, "no exchange '%s' in vhost '/'", exchange)
	r.NoteAudit(e.Failure(action, mq.Author{User: user, Address: "10.0.0.1:1"}, "/"))
}

func (r *Recorder) refuseMessage(user, exchange, id string) {
	r.NoteRefusedMessage("/", user, mq.NotFound, format.Encode(exchange, "", basic.Properties{Present: basic.HasMessageID, MessageID: id}, nil))
}

// A client that keeps retrying must not evict the refusals of other clients.
func TestRefusalsAreSummedUpNewestFirst(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		r := openRecorder(t.TempDir(), 1<<30)
		r.NoteAudit(mq.Event{Action: mq.ActionLogin, Result: mq.EventDone})
		r.miss("ann", "queue.bind", "x")
		r.refuseLogin("bob", "10.0.0.1:1")
		r.flush(t.Context())

		time.Sleep(time.Hour)
		r.refuseLogin("ann", "10.0.0.1:1")
		for port := range 2 * refusalsMax {
			r.refuseLogin("bob", fmt.Sprint("10.0.0.1:", port))
		}
		all := r.Refusals(t.Context())
		if len(all) != 2 || all[0].User != "bob" || all[0].Times != 2*refusalsMax+1 || all[1].User != "ann" || all[1].Times != 1 || all[1].Reason != "why" {
			t.Errorf("refusals = %+v, want one for bob with all repeats, then one for ann", all)
		}

		r.flush(t.Context())
		for i := range seriesMax {
			r.refuseLogin(fmt.Sprint("user", i), fmt.Sprintf("10.0.%d.%d:1", i/256, i%256))
		}
		if all := r.Refusals(t.Context()); len(all) != refusalsMax || all[0].User != fmt.Sprint("user", seriesMax-1) {
			t.Errorf("got %d refusals, the newest for %s", len(all), all[0].User)
		}
	})
}

func TestRefusedViewsAreNoWarning(t *testing.T) {
	for detail, want := range map[string]diagnosis.Level{"": diagnosis.Warning, timeline.ViewDetail: diagnosis.Notice} {
		simtime.Test(t, func(t *testing.T) {
			r := openRecorder(t.TempDir(), 1<<30)
			for range 10 {
				r.NoteAudit(mq.Event{Action: timeline.Request, By: mq.Author{User: "mg", Via: "http"}, Object: "orders", Detail: detail, Result: mq.EventRefused})
				r.flush(t.Context())
				time.Sleep(5 * time.Second)
			}

			errs := slices.DeleteFunc(r.Events(0), func(e *timeline.Event) bool { return !e.IsRefusal })
			if len(errs) != 1 || errs[0].Level != want {
				t.Errorf("detail %q: refusals = %+v, want one with the level %v", detail, errs, want)
			}
		})
	}
}

func TestFloodOfErrorsIsBoundedAndDisplacesOnlyItself(t *testing.T) {
	long := strings.Repeat("x", 200)
	for name, flood := range map[string]func(r *Recorder, name string, i int){
		"new exchanges": func(r *Recorder, name string, _ int) {
			r.miss("flood", "basic.publish", name)
			r.refuseMessage("flood", name, name)
		},
		"new users": func(r *Recorder, name string, _ int) { r.refuseLogin(name, "10.0.0.2:1") },
		"new hosts": func(r *Recorder, name string, i int) { r.refuseLogin(name, fmt.Sprintf("[fd00::%x]:1", i)) },
		"new vhosts": func(r *Recorder, name string, _ int) {
			refusal, _ := mq.Errorf(mq.NotAllowed, "vhost %s not found", name).Refusal("connection.open", mq.Author{User: "flood"}, name)
			r.NoteAudit(refusal)
		},
	} {
		simtime.Test(t, func(t *testing.T) {
			const rounds, errorsPerRound = 40, 1000
			dir := t.TempDir()
			r := openRecorder(dir, 1<<30)
			r.expire("payments", "expired", 1)
			r.miss("flood", "basic.publish", "earlier")
			time.Sleep(time.Millisecond)

			for round := range rounds {
				for i := round * errorsPerRound; i < (round+1)*errorsPerRound; i++ {
					flood(r, fmt.Sprint(long, i), i)
				}
				if round == 1 {
					r.miss("app", "basic.publish", "odrers")
					r.refuseMessage("app", "odrers", "refused")
				}
				if n := len(r.clientErrors.pending); n > seriesMax+10 {
					t.Fatalf("%s: %d events are buffered", name, n)
				}

				r.flush(context.Background())
				time.Sleep(2 * time.Second)
			}

			var diskBytes int64
			for _, size := range fileSizes(t, dir) {
				diskBytes += size
			}
			if n := len(r.events.byID); n > classBytes/eventBytes || len(r.events.own) > n || diskBytes > 4*classBytes {
				t.Errorf("%s: %d events, %d series, %d bytes on disk", name, n, len(r.events.own), diskBytes)
			}

			r = openRecorder(dir, 1<<30)
			hasEvents := r.hasEvent("payments") && r.hasEvent("earlier") && r.hasEvent("odrers")
			if !hasEvents || len(r.find("expired").Records) != 1 || len(r.find("refused").Records) != 1 {
				t.Errorf("%s: the flood has displaced an event or a record", name)
			}
			countsExcess := func(e *timeline.Event) bool {
				hasNoNames := e.Detail == causeOfExcess || e.IsOfStranger()
				return hasNoNames && e.Count > rounds*errorsPerRound/3
			}
			if !slices.ContainsFunc(r.Events(0), countsExcess) {
				t.Errorf("%s: no event counts the excess", name)
			}
		})
	}
}

func TestPersistentErrorStaysWarningAcrossEvents(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		r := openRecorder(t.TempDir(), 1<<30)
		for i := range 14 {
			r.miss("app", "queue.bind", "odrers")
			events := r.Events(0)
			if isWarning := events[len(events)-1].Level == diagnosis.Warning; isWarning != (i >= 4) {
				t.Errorf("error %d is a warning: %v", i+1, isWarning)
			}
			time.Sleep(5 * time.Minute)
		}

		if n := len(r.Events(0)); n != 2 {
			t.Errorf("%d events, want one for each hour", n)
		}
	})
}

func TestVariedFloodLeavesRoomForOtherUsers(t *testing.T) {
	for _, flooders := range []int{1, 5} {
		simtime.Test(t, func(t *testing.T) {
			r := openRecorder(t.TempDir(), 1<<30)
			for round := range 20 {
				for i := range 2000 {
					r.miss(fmt.Sprint("flood", i%flooders), fmt.Sprint("action", i%7), fmt.Sprint("x", round, "-", i))
				}
				r.miss("app", "basic.publish", fmt.Sprint("odrers", round))
				r.flush(t.Context())
				time.Sleep(2 * time.Second)
			}

			for round := range 20 {
				if !r.hasEvent(fmt.Sprint("odrers", round)) {
					t.Errorf("%d flooders have displaced error %d of another user", flooders, round)
				}
			}
			if slices.ContainsFunc(r.Events(0), func(e *timeline.Event) bool { return e.Kind == timeline.ClientError && e.User == timeline.AnyClient }) {
				t.Errorf("the excess of %d flooders has lost its user", flooders)
			}
		})
	}
}

func TestNamesOfStrangersAreOnlyInMemory(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		r := openRecorder(dir, 1<<30)
		for _, reason := range []string{"the user does not exist", `no entry cn=Secret\,1`, `the frame starts with "secret"`} {
			by := mq.Author{User: "secret,1", Address: "10.0.0.1:1"}
			r.NoteAudit(mq.Event{Action: mq.ActionLogin, By: by, VHost: "secret-vhost", Result: mq.EventRefused, Reason: reason})
		}
		r.flush(t.Context())

		if all := r.Refusals(t.Context()); len(all) != 3 || all[0].User != "secret,1" || all[0].VHost != "secret-vhost" {
			t.Errorf("the refusals are %+v, want three with their names", all)
		}
		stored, err := os.ReadFile(r.eventFile.path)
		if err != nil || strings.Contains(strings.ToLower(string(stored)), "secret") {
			t.Errorf("the file has %q, %v", stored, err)
		}

		time.Sleep(time.Second)
		if all := openRecorder(dir, 1<<30).Refusals(t.Context()); len(all) != 3 || all[0].User != "" {
			t.Errorf("after a restart, the refusals are %+v, want three without names", all)
		}
	})
}

func TestLimitThatStopsEverNewQueuesIsOneWarning(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		r := openRecorder(t.TempDir(), 1<<30)
		for _, name := range strings.Fields("a b c d e f") {
			e := mq.Errorf(mq.PreconditionFailed, "cannot declare queue '%s': the limit is reached", name).WithCause(mq.QueueLimit)
			r.NoteAudit(e.Failure("queue.declare", mq.Author{User: "app"}, "/"))
			r.flush(t.Context())
			time.Sleep(3 * time.Second)
		}

		if events := r.Events(0); len(events) != 1 || events[0].Level != diagnosis.Warning {
			t.Errorf("%d events, the first %+v", len(events), events[0])
		}
	})
}
