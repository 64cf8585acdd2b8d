package scenarios

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/internal/tuning"
	"warren/management/api"
	"warren/test/harness/fault"
	"warren/test/sim/cluster"
	"warren/test/sim/linktest"
	"warren/test/sim/remote"
)

var smallSegments = amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 500}

// fillStream declares the stream s, and publishes messages in several segments.
func (f *fixture) fillStream(count, padding int) (bodies []string) {
	f.DeclareQueue("s", smallSegments)
	for _, number := range linktest.Numbered(count) {
		bodies = append(bodies, number+strings.Repeat(".", padding))
	}

	for batch := range slices.Chunk(bodies, 5) {
		f.Publish("", "s", batch...)
	}
	return bodies
}

// trimStream drops all but the last segment of s by a policy, and clears that policy.
func (f *fixture) trimStream() {
	f.SetPolicy("p", "^s$", "all", linktest.Object{"max-length-bytes": 1})
	f.Await("the trim", func() bool { return len(f.trashIDs()) > 0 })
	f.Do("DELETE", "/api/policies/%2F/p", nil, nil)
}

func (f *fixture) trashIDs() (ids []string) {
	var listing struct{ Entries []struct{ ID string } }
	f.Do("GET", "/api/warren/trash", nil, &listing)
	for _, e := range listing.Entries {
		ids = append(ids, e.ID)
	}
	return ids
}

func (f *fixture) undoNewest() {
	f.Do("POST", "/api/warren/trash/"+f.trashIDs()[0]+"/undo", linktest.Object{}, nil)
}

func (f *fixture) cutPower() {
	f.Inject(fault.Fault{Kind: fault.PowerOffAll, Lasts: time.Second})
	check(f.t, f.Heal())
}

func (f *fixture) checkStream(want []string) {
	f.t.Helper()
	if got := f.readStreamAt(0)(); !slices.Equal(got, want) {
		f.t.Fatalf("the stream has %d messages, want %d in their order: %.4q", len(got), len(want), got)
	}
}

// simulateSnapshots runs a test on three nodes that take a snapshot after every few entries, and keep no log.
func simulateSnapshots(t *testing.T, seed uint64, test func(*fixture)) {
	limits := tuning.Limits{MetaSnapshotEntries: 4, MetaTrailingEntries: 1, QueueSnapshotEntries: 2, QueueTrailingEntries: 1}
	linktest.RunConfigs(t, []cluster.Config{{Seed: seed, Nodes: 3, Groups: 1, Limits: limits}}, func(t *testing.T, c []*linktest.Cluster) {
		test(&fixture{c[0], t})
	})
}

func TestKeptStreamSurvivesSnapshotsAndPowerCuts(t *testing.T) {
	simulateSnapshots(t, 1, func(f *fixture) {
		want := f.fillStream(20, 200)
		restart := f.Kill(f.Node(2)) // it gets the kept segments from a snapshot
		f.trimStream()
		for i := range 5 {
			want = append(want, fmt.Sprint("later ", i))
			f.Publish("", "s", want[len(want)-1])
		}
		f.Do("DELETE", "/api/queues/%2F/s", nil, nil)
		restart()
		check(f.t, f.Heal())

		for range 2 {
			f.cutPower()
			f.undoNewest()
		}
		f.cutPower()
		for f.Via = range f.Size() {
			f.checkStream(want)
		}
	})
}

func TestStreamJoinsItsSuccessorOnceThroughPowerCuts(t *testing.T) {
	for _, seed := range cases[uint64](1, 2, 3) {
		simulateSnapshots(t, seed, func(f *fixture) {
			want := f.fillStream(90, 200) // the reader has a prefetch of 100
			f.Do("DELETE", "/api/queues/%2F/s", nil, nil)
			f.DeclareQueue("s", smallSegments)
			f.Publish("", "s", "new")

			for i := range f.Size() {
				f.SetDistance(f.Node(i), 15*time.Millisecond) // so that the undo takes seconds
			}
			path, answered := "/api/warren/trash/"+f.trashIDs()[0]+"/undo", make(chan error)
			go func() { answered <- remote.Request(f.Cluster.Cluster, 0, "POST", path, linktest.Object{}, nil) }()

			f.Await("the first messages", func() bool { return f.Ready("s") > 10*int(seed) })
			if f.Ready("s") > len(want) {
				f.t.Error("the undo has already ended")
			}
			f.cutPower()
			<-answered // with an error, because its node is gone

			f.Await("the end of the undo", func() bool { return len(f.trashIDs()) == 0 })
			f.checkStream(append([]string{"new"}, want...))
		})
	}
}

func TestPromotedStandbyRestoresADeletedStream(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		want := east.fillStream(20, 200)
		east.Do("DELETE", "/api/queues/%2F/s", nil, nil)
		west.failOver(east, 0)

		west.undoNewest()
		west.Publish("", "s", "new")
		west.checkStream(append(want, "new"))
		checkEqual(t, "reader beyond the fork", west.readStreamAt(100)(), []string{"new"})
	})
}

func TestStandbyFollowsTheUndosOfAStream(t *testing.T) {
	simulateStandby(t, func(t *testing.T, east, west *fixture) {
		want := east.fillStream(20, 200)
		west.awaitRound()
		east.trimStream()
		east.Do("DELETE", "/api/queues/%2F/s", nil, nil)

		for range 2 {
			west.awaitRound()
			east.undoNewest()
		}
		west.failOver(east, 0)
		west.checkStream(want)
	})
}

func TestDeletedSuperStreamNeedsRightsOnItsPartitions(t *testing.T) {
	simulate(t, 1, func(f *fixture) {
		f.Do("PUT", "/api/stream/super-streams/%2F/x", linktest.Object{"partitions": 2}, nil)
		f.Do("POST", api.ControlPath, api.Request{Verb: "delete_super_stream", VHost: "/", Args: []string{"x"}}, nil)
		f.Do("PUT", "/api/users/ann", linktest.Object{"password": "ann", "tags": "management"}, nil)
		path := "/api/warren/trash/" + f.trashIDs()[0]

		asAnn := func(configure, read string, do func()) {
			f.Do("PUT", "/api/permissions/%2F/ann", linktest.Object{"configure": configure, "write": ".*", "read": read}, nil)
			f.User = "ann"
			do()
			f.User = ""
		}
		asAnn(".*", "^x$", func() { checkEqual(t, "entries without read permission", len(f.trashIDs()), 0) })
		asAnn("^x$", ".*", func() {
			if status, _ := f.Request("DELETE", path, nil); status < http.StatusBadRequest {
				t.Errorf("the erasure without configure permission has status %d", status)
			}
		})
		asAnn(".*", ".*", f.undoNewest)
		checkEqual(t, "restored partition", f.Ready("x-1"), 0)
	})
}
