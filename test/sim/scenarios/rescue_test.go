package scenarios

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/stream"
	"warren/management/api"
	"warren/management/backup"
	"warren/node/settings"
	"warren/test/sim/linktest"
)

func (f *fixture) postBytes(path string, body []byte) ([]byte, error) {
	client, base := f.HTTP(f.Node(f.Via))
	req := must(http.NewRequestWithContext(f.t.Context(), http.MethodPost, base+path, bytes.NewReader(body)))
	req.SetBasicAuth("guest", "guest")
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	response, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: status %d: %s", path, resp.StatusCode, response)
	}
	return response, err
}

func (f *fixture) downloadBackup() []byte { return must(f.postBytes(api.BackupPath+"?rate=0", nil)) }

func (f *fixture) planRestore(file []byte) *backup.Plan {
	return must(backup.NewPlan(must(backup.Check(bytes.NewReader(file))), backup.Automatic, f.postBytes))
}

// rescueUntil sends the requests of a rescue, and stops when afterPiece fails.
func (f *fixture) rescueUntil(file []byte, afterPiece func() error) error {
	plan := f.planRestore(file)
	if plan.Fork == nil {
		return backup.ErrNoFork
	}
	definitions := must(plan.RescueDefinitions(nil, nil))
	f.Do("POST", api.ControlPath, api.Request{Verb: "restore", VHost: "/", Args: []string{string(definitions)}, Seconds: 60}, nil)
	return plan.EachPiece(bytes.NewReader(file), func(*backup.Queue) bool { return true }, func(_ *backup.Queue, p *backup.Piece) (bool, error) {
		_, err := f.postBytes(plan.UploadPath(true), p.Bytes())
		return true, errors.Join(err, afterPiece())
	})
}

func (f *fixture) rescueFrom(former *fixture) {
	f.t.Helper()
	<-time.After(time.Second) // the backup must be later than the promotion
	check(f.t, f.rescueUntil(former.downloadBackup(), func() error { return nil }))
}

func TestInterruptedRescueResumesOnOtherNodesAndGroups(t *testing.T) {
	linktest.RunWith(t, []int{3, 3}, func(_ int, cfg *settings.Config) { cfg.Groups = 2 }, func(t *testing.T, c []*linktest.Cluster) {
		east, west := &fixture{c[0], t}, &fixture{c[1], t}
		east.Do("PUT", "/api/users/copier", linktest.Object{"password": "secret", "tags": "standby"}, nil)
		east.DeclareQueue("q", nil)
		east.DeclareQueue("s", streamType)
		publish := func(body string) {
			east.Publish("", "q", body)
			east.Publish("", "s", body)
			east.moveToOtherGroup("q") // the next message gets another stamp, and so another piece
		}
		publish("copied")
		west.follow(east)
		west.failOver(east, 0)
		stranded := []string{"a", "b", "c"}
		for _, body := range stranded {
			publish(body)
		}
		<-time.After(time.Second)
		file, errInterrupted := east.downloadBackup(), errors.New("interrupted")
		for limit := range len(stranded) {
			pieces := 0
			err := west.rescueUntil(file, func() error {
				pieces++
				if pieces > limit {
					return errInterrupted
				}
				return nil
			})
			if !errors.Is(err, errInterrupted) {
				t.Fatal(err)
			}
			west.moveToOtherGroup("q")
			west.Via++
		}
		west.rescueFrom(east)
		checkEqual(t, "queue", linktest.Bodies(west.Drain("q", 0)), slices.Concat([]string{"copied"}, stranded))
		checkEqual(t, "stream", west.Ready("s"), 1+len(stranded))
	})
}

func TestRescueAddsTheMQTTStateThatIsMissing(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		before, after := &mqttFixture{fixture: east}, &mqttFixture{fixture: west}
		before.resume(1, "copied").subscribe("a", 1).leave()
		before.connect(1).publish(retained("r/cleared", "old", 1))
		west.failOver(east, 0)
		before.resume(1, "stranded").subscribe("a", 1).leave()
		before.connect(1).publish(retained("r/stranded", "east", 1), retained("both", "east", 1), message("a", "east", 1))
		publisher := after.connect(west.Node(0))
		publisher.publish(retained("r/cleared", "", 1), retained("both", "west", 1))
		west.rescueFrom(east)
		west.rescueFrom(east)

		publisher.publish(message("a", "west", 1))
		for _, id := range []string{"copied", "stranded"} {
			c := after.resume(west.Node(0), id)
			checkEqual(t, "Session Present", c.connack.SessionPresent, true)
			c.answer(c.expect("a=east q1"))
			c.expectOnly("a=west q1")
		}
		after.connect(west.Node(0)).subscribe("r/#", 1).expectOnly("r/stranded=east q1 retain")
		after.connect(west.Node(0)).subscribe("both", 1).expectOnly("both=west q1 retain")
	})
}

// rescueAfterSome promotes the standby when it has received some more messages, and checks that a rescue adds the rest.
func (p *meteredPair) rescueAfterSome(t *testing.T) {
	p.awaitSent(p.sentBytes.Load() + costBacklog/5)
	p.west.Cut(p.east.Cluster)
	p.west.standby("promote", nil, "force")
	p.linkRate.Store(0)
	p.standbyRoom.Store(0)
	if arrived := p.west.Ready("q"); arrived == 0 || arrived >= p.east.Ready("q") {
		t.Fatalf("%d messages have arrived, want only some", arrived)
	}
	for range 2 {
		p.west.rescueFrom(p.east)
		checkEqual(t, "messages", p.west.Ready("q"), p.east.Ready("q"))
	}
}

func TestRescueCompletesAFirstCopy(t *testing.T) {
	for name, arguments := range map[string]amqp091.Table{"queue": nil, "stream": streamType} {
		t.Run(name, func(t *testing.T) {
			p := &meteredPair{}
			linktest.RunWith(t, []int{1, 1}, p.configure, func(t *testing.T, c []*linktest.Cluster) {
				p.east, p.west = &fixture{c[0], t}, &fixture{c[1], t}
				p.east.Do("PUT", "/api/users/copier", linktest.Object{"password": "secret", "tags": "standby"}, nil)
				p.east.DeclareQueue("q", arguments)
				p.fill("q", "o", costMessages)
				p.linkRate.Store(costBacklog / 10)
				p.west.standby("follow", p.east.feedURLs(), "allow-http")
				p.rescueAfterSome(t)
			})
		})
	}
}

func TestRescueCompletesAPrunedQueueThatHasMovedBack(t *testing.T) {
	simulateMeteredPair(t, func(t *testing.T, p *meteredPair) {
		p.runOutOfSpace(turnover{run: (*meteredPair).move})
		p.awaitIncomplete()
		p.awaitSent(p.sentBytes.Load() + costBacklog/10)
		repair := p.west.Cut(p.east.Cluster)
		p.move()
		<-time.After(time.Minute)
		repair()
		p.rescueAfterSome(t)
	})
}

func TestRescuedChunksFollowTheGap(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		east.DeclareQueue("s", streamType)
		west.failOver(east, 0)
		east.Publish("", "s", "stranded")
		west.rescueFrom(east)
		in := must(backup.NewReader(bytes.NewReader(west.downloadBackup())))
		var x backup.Record
		for x.Part == nil || x.Part.Chunk == nil {
			x = must(in.Next())
		}
		if offset := x.Part.Chunk.Header().First; offset < stream.GapEndMin {
			t.Errorf("the message has offset %d, which the former primary may have assigned to another", offset)
		}
	})
}

func TestRestoreRecognizesAStreamWithAGap(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		east.DeclareQueue("s", streamType)
		east.Publish("", "s", "before")
		west.failOver(east, 0)
		west.Publish("", "s", "after")
		file := west.downloadBackup()
		plan := west.planRestore(file)
		check(t, plan.EachPiece(bytes.NewReader(file), func(*backup.Queue) bool { return true }, func(*backup.Queue, *backup.Piece) (bool, error) {
			return false, errors.New("a piece was sent")
		}))
		checkEqual(t, "trimmed streams", len(plan.Skipped.Trimmed), 0)
	})
}

func TestEndedTestPromotionLeavesNoFork(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		west.standby("promote", nil, "test")
		west.follow(east, "discard")
		east.standby("handover", west.feedURLs())
		<-time.After(5 * time.Second)
		if west.planRestore(west.downloadBackup()).Fork != nil {
			t.Error("the cluster takes its own backup for that of a former primary")
		}
	})
}
