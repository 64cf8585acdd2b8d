package scenarios

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/cluster/port"
	"warren/frontend/stream/wire"
	"warren/internal/longtest"
	"warren/management/api"
	"warren/node/settings"
	"warren/storage/vfs"
	"warren/test/sim/linktest"
)

const (
	costBodyBytes = 20_000
	costMessages  = 100
	costBacklog   = costMessages * costBodyBytes
)

// meteredPair is a primary and a standby whose link and disks a test measures and limits.
type meteredPair struct {
	east, west          *fixture
	sentBytes, linkRate atomic.Int64 // of the primary's management port; 0 bytes per second means no limit
	standbyRoom         atomic.Int64 // for messages; 0 means no limit
	standbyShowsRoom    bool         // its free space falls as the room fills, and not all at once
	standbyWasFull      atomic.Bool
	damagesLink         atomic.Bool // the link changes the word "intact" once
	primaryBytes        func() int64
}

func simulateMeteredPair(t *testing.T, test func(*testing.T, *meteredPair)) {
	simulateMeteredClusters(t, 1, test)
}

func simulateMeteredClusters(t *testing.T, nodes int, test func(*testing.T, *meteredPair)) {
	new(meteredPair).simulate(t, nodes, test)
}

func (p *meteredPair) simulate(t *testing.T, nodes int, test func(*testing.T, *meteredPair)) {
	linktest.RunWith(t, []int{nodes, nodes}, p.configure, func(t *testing.T, c []*linktest.Cluster) {
		p.east, p.west = &fixture{c[0], t}, &fixture{c[1], t}
		p.east.Do("PUT", "/api/users/copier", linktest.Object{"password": "secret", "tags": "standby"}, nil)
		p.west.follow(p.east)
		defer p.linkRate.Store(0)
		test(t, p)
	})
}

func (p *meteredPair) configure(site int, cfg *settings.Config) {
	cfg.MQTT.Listen, cfg.Stream.Listen = openPort(cfg, mqttPort), openPort(cfg, streamPort)
	cfg.Groups = 2
	limits := &cfg.Tuning.Limits
	limits.StandbySlackBytes, limits.BackupPageBytes, limits.BodyMemoryBytes, limits.ChunkBytes = 1000, costBodyBytes, 1, costBodyBytes
	files, dir, freeMin := cfg.Files, filepath.Join(cfg.DataDir, "groups"), cfg.DiskFreeLimitBytes
	stored := func() int64 { return bytesBelow(files, dir) }
	if site == 0 {
		cfg.Network, p.primaryBytes = meteredNetwork{cfg.Network, p}, stored
		return
	}
	if p.standbyShowsRoom { // the disk is then small, and so are its files
		freeMin, cfg.DiskFreeLimitBytes = 1<<20, 1<<20
	}
	cfg.Tuning.DiskSpace = func() (free, size uint64) {
		if room := p.standbyRoom.Load(); room > 0 && stored() > room {
			p.standbyWasFull.Store(true)
			return freeMin - 1, 1 << 40
		} else if p.standbyShowsRoom {
			return freeMin + uint64(max(0, room-stored())), freeMin + uint64(room)
		}
		return 1 << 40, 1 << 40
	}
}

// bytesBelow returns the size of a tree's files. It counts a file once if snapshots link it.
func bytesBelow(files vfs.FS, dir string) (total int64) {
	seen := map[string]bool{}
	for paths := []string{dir}; len(paths) > 0; paths = paths[1:] {
		names, _ := files.List(paths[0])
		for _, name := range names {
			paths = append(paths, filepath.Join(paths[0], name))
		}
		f, err := files.Open(paths[0])
		if err != nil {
			continue
		}
		size, _ := f.Size()
		f.Close()
		if key := fmt.Sprint(filepath.Base(paths[0]), " ", size); !seen[key] {
			seen[key] = true
			total += size
		}
	}
	return total
}

type meteredNetwork struct {
	port.Network
	pair *meteredPair
}

func (n meteredNetwork) Listen(ctx context.Context, address string) (net.Listener, error) {
	l, err := n.Network.Listen(ctx, address)
	if err != nil || !strings.HasSuffix(address, ":15672") {
		return l, err
	}
	return meteredListener{l, n.pair}, nil
}

type meteredListener struct {
	net.Listener
	pair *meteredPair
}

func (l meteredListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return meteredConn{c, l.pair}, err
}

type meteredConn struct {
	net.Conn
	pair *meteredPair
}

func (c meteredConn) Write(b []byte) (int, error) {
	c.pair.sentBytes.Add(int64(len(b)))
	if rate := c.pair.linkRate.Load(); rate > 0 {
		<-time.After(time.Duration(len(b)) * time.Second / time.Duration(rate))
	}
	if bytes.Contains(b, []byte("intact")) && c.pair.damagesLink.Swap(false) {
		b = bytes.ReplaceAll(b, []byte("intact"), []byte("broken"))
	}
	return c.Conn.Write(b)
}

// fill publishes large messages that consist of one letter.
func (p *meteredPair) fill(queue, letter string, count int) {
	for batch := range slices.Chunk(slices.Repeat([]string{strings.Repeat(letter, costBodyBytes)}, count), 5) {
		p.east.Publish("", queue, batch...)
	}
}

func (p *meteredPair) purge() { p.east.Do("DELETE", "/api/queues/%2F/q/contents", nil, nil) }

// duringOutage runs work while the clusters are apart, and then connects them at a rate.
func (p *meteredPair) duringOutage(rate int64, work func()) {
	p.west.awaitRound()
	repair := p.west.Cut(p.east.Cluster)
	work()
	<-time.After(20 * time.Second)
	p.linkRate.Store(rate)
	p.sentBytes.Store(0)
	repair()
}

func (p *meteredPair) awaitSent(total int64) {
	p.west.Await("traffic", func() bool { return p.sentBytes.Load() > total })
}

func TestStandbyTrafficFollowsTheChangesOfLargeLists(t *testing.T) {
	simulateMeteredPair(t, func(t *testing.T, p *meteredPair) {
		p.east.DeclareQueue("s", amqp091.Table{"x-queue-type": "stream"})
		streams, device := (&streamFixture{fixture: p.east}).connect(1), (&mqttFixture{fixture: p.east}).connect(1)
		nameOf := func(i int) string { return fmt.Sprintf("%0200d", i) }
		set := func(i int, value uint64) {
			check(t, streams.Send(&wire.StoreOffset{Stream: "s", Reference: nameOf(i), Offset: value}))
			device.publish(retained(nameOf(i), fmt.Sprint(value), 1))
		}
		for i := range 200 {
			set(i, 1)
		}
		<-time.After(6 * time.Minute) // an idle standby keeps its baseline
		p.sentBytes.Store(0)
		set(100, 2)
		p.west.awaitRound()
		if sent := p.sentBytes.Load(); sent > 20_000 {
			t.Errorf("two changes sent %d bytes", sent)
		}
		p.damagesLink.Store(true)
		check(t, streams.Send(&wire.StoreOffset{Stream: "s", Reference: "intact", Offset: 3}))
		<-time.After(time.Second)
		p.west.awaitRound()
		if sent := p.sentBytes.Load(); sent < 40_000 {
			t.Errorf("no whole image has followed a patch that did not apply: %d bytes", sent)
		}
		p.west.failOver(p.east, 0)
		streams = (&streamFixture{fixture: p.west}).connect(p.west.Node(0))
		checkEqual(t, "offset", must(streams.Call(&wire.QueryOffset{Stream: "s", Reference: nameOf(100)})).Number, 2)
		checkEqual(t, "new offset", must(streams.Call(&wire.QueryOffset{Stream: "s", Reference: "intact"})).Number, 3)
		(&mqttFixture{fixture: p.west}).connect(p.west.Node(0)).subscribe(nameOf(100), 1).expectOnly(nameOf(100) + "=2 q1 retain")
	})
}

// turnover is a way in which queue q gets other files for a backlog of the same size.
type turnover struct {
	name      string
	arguments amqp091.Table
	run       func(*meteredPair)
}

// The queries of a purge or a deletion.
const toTrash, pastTrash = "", "?permanent=true"

func turnovers(query string) []turnover {
	stream := amqp091.Table{"x-queue-type": "stream", "x-max-length-bytes": costBacklog, "x-stream-max-segment-size-bytes": costBacklog / 20}
	all := []turnover{
		{"retention", stream, func(p *meteredPair) { p.fill("q", "n", costMessages+10) }},
		{"consumption", nil, func(p *meteredPair) {
			p.east.Drain("q", costMessages)
			p.refill()
		}},
		{"purge", nil, func(p *meteredPair) {
			p.east.Do("DELETE", "/api/queues/%2F/q/contents"+query, nil, nil)
			p.refill()
		}},
		{"deletion", nil, func(p *meteredPair) {
			p.east.Do("DELETE", "/api/queues/%2F/q"+query, nil, nil)
			p.east.DeclareQueue("q", nil)
			p.refill()
		}},
		{"move", nil, (*meteredPair).move},
	}
	if !longtest.Enabled() {
		return all[:2]
	}
	return all
}

// refill first gives the primary time to remove its files, which the new backlog would otherwise share.
func (p *meteredPair) refill() {
	<-time.After(20 * time.Second)
	p.fill("q", "n", costMessages)
}

func (p *meteredPair) move() { p.east.moveToOtherGroup("q") }

func (f *fixture) moveToOtherGroup(queue string) {
	var status api.Status
	f.Do("GET", "/api/warren/status", nil, &status)
	for _, q := range status.Queues {
		if q.Name == queue {
			f.Do("POST", api.ControlPath, api.Request{Verb: "move_queue", Args: []string{queue, fmt.Sprint(3 - q.Group)}, VHost: "/", Seconds: 60}, nil)
		}
	}
}

// runOutOfSpace returns when a turnover has raised the standby's disk alarm.
func (p *meteredPair) runOutOfSpace(c turnover) {
	p.east.DeclareQueue("q", c.arguments)
	p.duringOutage(0, func() { p.fill("q", "o", costMessages) })
	p.standbyRoom.Store(costBacklog * 13 / 10)
	p.duringOutage(costBacklog/10, func() { c.run(p) })
	p.west.Await("a disk alarm", p.standbyWasFull.Load)
}

func (p *meteredPair) awaitIncomplete() {
	p.west.Await("an incomplete copy", func() bool { return p.west.standbyStatus().IncompleteSinceMs != 0 })
}

func TestStandbyCatchesUpWithoutSpaceForTwoCopies(t *testing.T) {
	for _, c := range turnovers(toTrash) {
		t.Run(c.name, func(t *testing.T) {
			simulateMeteredPair(t, func(t *testing.T, p *meteredPair) {
				p.runOutOfSpace(c)
				p.awaitIncomplete()
				p.west.failOver(p.east, 0)
				checkEqual(t, "messages", p.west.Ready("q"), p.east.Ready("q"))
			})
		})
	}
}

func TestTheTrashGivesWayToAStandbyBeforeItsAlarm(t *testing.T) {
	skipIfShort(t, "walks the standby's files for each measurement of its disk")
	p := &meteredPair{standbyShowsRoom: true}
	p.standbyRoom.Store(6 * costBacklog)
	p.simulate(t, 1, func(t *testing.T, p *meteredPair) {
		const purges = 8
		p.east.DeclareQueue("q", nil)

		for i := range purges {
			p.fill("q", "o", costMessages)
			p.west.awaitRound()
			p.purge()
			<-time.After(10 * time.Second)

			if kept := len(p.east.trashIDs()); kept == 0 || kept == purges || i < 2 && kept != i+1 {
				t.Fatalf("the primary keeps %d of %d purges", kept, i+1)
			}
		}
		checkEqual(t, "the standby's alarm", p.standbyWasFull.Load(), false)
	})
}

func TestPromotionOfAPrunedStandbyNamesTheLoss(t *testing.T) {
	for _, c := range turnovers(toTrash) {
		t.Run(c.name, func(t *testing.T) {
			simulateMeteredPair(t, func(t *testing.T, p *meteredPair) {
				p.east.DeclareQueue("idle", amqp091.Table{"x-queue-type": "stream"})
				p.east.Publish("", "idle", "kept")
				p.runOutOfSpace(c)
				p.awaitIncomplete()
				p.awaitSent(p.sentBytes.Load() + costBacklog/10)
				p.west.Cut(p.east.Cluster)
				_, response := p.west.Request("POST", api.ControlPath, api.Request{Verb: "standby promote", Seconds: 300})
				if !strings.Contains(string(response), "may lack any message") {
					t.Fatalf("response: %s", response)
				}
				p.west.standby("promote", nil, "force")
				checkEqual(t, "messages of an unchanged stream", p.west.Ready("idle"), 1)
				arrived := p.west.Ready("q")
				if arrived < costMessages/5 || arrived >= costMessages {
					t.Errorf("kept %d messages", arrived)
				}
				p.standbyRoom.Store(0)
				p.west.Publish("", "q", "new")
				p.west.AwaitReady("q", arrived+1)
			})
		})
	}
}

func TestPromotionNoticesThatItsStandbyHasJustBecomeIncomplete(t *testing.T) {
	simulateMeteredPair(t, func(t *testing.T, p *meteredPair) {
		p.runOutOfSpace(turnovers(toTrash)[0])
		<-time.After(11 * time.Second) // the round gives up while the promotion waits for the primary
		checkEqual(t, "incomplete since", p.west.standbyStatus().IncompleteSinceMs, 0)
		p.west.Cut(p.east.Cluster)
		_, response := p.west.Request("POST", api.ControlPath, api.Request{Verb: "standby promote", Seconds: 300})
		checkEqual(t, "role after "+string(response), p.west.standbyStatus().Role, api.RoleStandby)
	})
}

func TestStandbyKeepsItsInstantIfThePrimaryWouldNotFit(t *testing.T) {
	simulateMeteredPair(t, func(t *testing.T, p *meteredPair) {
		p.east.DeclareQueue("q", nil)
		p.east.Publish("", "q", "old")
		p.standbyRoom.Store(costBacklog / 2)
		p.duringOutage(costBacklog/10, func() {
			p.purge()
			p.fill("q", "n", costMessages)
		})
		<-time.After(90 * time.Second)
		p.west.Cut(p.east.Cluster)
		p.west.standby("promote", nil)
		checkEqual(t, "messages", linktest.Bodies(p.west.Drain("q", 1)), []string{"old"})
	})
}

func TestSlowStandbyPinsNoFilesOfItsPrimary(t *testing.T) {
	for _, c := range turnovers(pastTrash) { // the trash would keep the files too
		t.Run(c.name, func(t *testing.T) {
			simulateMeteredPair(t, func(t *testing.T, p *meteredPair) {
				p.east.DeclareQueue("q", c.arguments)
				p.duringOutage(costBacklog/500, func() { p.fill("q", "o", costMessages) })
				p.awaitSent(costBodyBytes)
				c.run(p)
				<-time.After(30 * time.Second)
				if stored := p.primaryBytes(); stored < costBacklog*8/10 || stored > costBacklog*13/10 {
					t.Errorf("the primary stores %d bytes for a backlog of %d", stored, costBacklog)
				}
				p.linkRate.Store(0)
				p.west.failOver(p.east, 0)
				checkEqual(t, "messages", p.west.Ready("q"), p.east.Ready("q"))
			})
		})
	}
}

// Retention keeps removing what the standby wants first, because it copies one stream after the other.
func TestSlowStandbyThatOutpacesThePublishersCommitsRounds(t *testing.T) {
	simulateMeteredPair(t, func(t *testing.T, p *meteredPair) {
		queues := []string{"s1", "s2", "q"}
		p.east.DeclareQueue("s1", turnovers(toTrash)[0].arguments)
		p.east.DeclareQueue("s2", turnovers(toTrash)[0].arguments)
		p.east.DeclareQueue("q", amqp091.Table{"x-max-length": costMessages})
		p.duringOutage(4*costBodyBytes, func() {
			for _, queue := range queues {
				p.fill(queue, "o", costMessages)
			}
		})
		wasOutrun := false
		for second := 0; p.west.standbyStatus().LagSeconds > 5; second++ {
			if second == 300 {
				t.Fatalf("status: %+v", p.west.standbyStatus())
			}
			for _, queue := range queues {
				p.fill(queue, "n", 1)
			}
			for range 4 {
				<-time.After(time.Second / 4)
				wasOutrun = wasOutrun || strings.Contains(p.west.standbyStatus().Problem, "before they arrived")
			}
		}
		checkEqual(t, "a round has failed", wasOutrun, true)
	})
}
