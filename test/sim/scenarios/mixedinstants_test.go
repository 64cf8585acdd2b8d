package scenarios

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/test/sim/cluster"
	"warren/test/sim/linktest"
)

const jobsGroup, deadGroup = 1, 3 // on five nodes, they share only one

// instantsFixture has the queue "jobs", whose dead letters go to the queue "dead" in another group.
type instantsFixture struct{ *fixture }

func simulateInstants(t *testing.T, nodes int, test func(instantsFixture)) {
	linktest.RunConfigs(t, []cluster.Config{threeReplicasOn(nodes)}, func(t *testing.T, c []*linktest.Cluster) {
		test(newInstantsFixture(&fixture{c[0], t}))
	})
}

func threeReplicasOn(nodes int) cluster.Config {
	return cluster.Config{Seed: 1, Nodes: nodes, Groups: max(3, nodes), Replicas: 3}
}

func newInstantsFixture(base *fixture) instantsFixture {
	f := instantsFixture{base}
	f.DeclareQueue("jobs", amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	f.DeclareQueue("dead", nil)
	f.move("jobs", jobsGroup)
	f.move("dead", deadGroup)
	f.Publish("", "jobs", "a", "b", "c")
	<-time.After(time.Second)
	return f
}

func (f instantsFixture) move(queue string, group int) {
	f.Do("POST", api.ControlPath, api.Request{Verb: "move_queue", VHost: "/", Args: []string{queue, fmt.Sprint(group)}}, nil)
}

func (f instantsFixture) rejectOne() {
	d, _, err := f.Channel().Get("jobs", false)
	check(f.t, err)
	check(f.t, d.Reject(false))
}

func (f instantsFixture) status() (st api.Status) {
	f.Do("GET", "/api/warren/status", nil, &st)
	return st
}

// replicasOf returns the indexes of the members that have a group.
func (f instantsFixture) replicasOf(group uint64) (members []int) {
	st := f.status()
	g := st.Groups[slices.IndexFunc(st.Groups, func(g api.Group) bool { return g.ID == group })]
	for _, m := range st.Members {
		if slices.Contains(g.Replicas, m.ID) {
			members = append(members, f.NodeNamed(m.Name)-f.Node(0))
		}
	}
	return members
}

// snapshotAround copies the disks of a group's replicas before change, and the others after it.
func (f instantsFixture) snapshotAround(group uint64, change func()) []*cluster.DiskImage {
	early := f.SnapshotDisks()
	change()
	<-time.After(time.Second)
	images := f.SnapshotDisks()
	for _, i := range f.replicasOf(group) {
		images[i] = early[i]
	}
	return images
}

// restore restores the disks, and returns the refusal of the first client that reaches a node.
func (f instantsFixture) restore(images []*cluster.DiskImage) error {
	f.RestoreDisks(images...)
	return f.login()
}

func (f instantsFixture) login() (err error) {
	var conn net.Conn
	f.Await("the AMQP port", func() bool {
		conn, err = f.DialAMQP(f.t.Context(), f.Node(f.Via))
		return err == nil
	})
	defer conn.Close()
	_, err = amqp091.DialConfig("amqp://guest:guest@simulated/", amqp091.Config{Dial: func(string, string) (net.Conn, error) { return conn, nil }})
	return err
}

func (f instantsFixture) expectRefusal(err error) {
	f.t.Helper()
	if reason := f.status().NotReady; err == nil || !strings.Contains(reason, "accept_restore") {
		f.t.Fatalf("a login gets %v, and the node is not ready because of %q", err, reason)
	}
}

func (f instantsFixture) accept() {
	f.Do("POST", api.ControlPath, api.Request{Verb: "accept_restore", Options: map[string]string{"force": "true"}}, nil)
}

// drainBoth takes the messages of both queues, after the handovers have ended.
func (f instantsFixture) drainBoth() string {
	<-time.After(time.Second)
	bodies := linktest.Bodies(append(f.Drain("jobs", 0), f.Drain("dead", 0)...))
	slices.Sort(bodies)
	return strings.Join(bodies, "")
}

func TestThreeNodesRestoreFromAnyInstantOfAHandover(t *testing.T) {
	skipIfShort(t, "it restores many times")
	changes := map[string]func(instantsFixture){
		"dead letter": instantsFixture.rejectOne,
		"queue move":  func(f instantsFixture) { f.move("jobs", deadGroup) },
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			simulateInstants(t, 3, func(f instantsFixture) {
				early := f.SnapshotDisks()
				go change(f)
				var instants [][]*cluster.DiskImage
				for range 8 {
					<-time.After(3 * time.Millisecond)
					instants = append(instants, f.SnapshotDisks())
				}
				<-time.After(time.Second)
				for _, late := range instants {
					for i := range late {
						images := slices.Clone(early)
						images[i] = late[i]
						check(f.t, f.restore(images))
						checkEqual(f.t, "messages", f.drainBoth(), "abc")
					}
				}
			})
		})
	}
}

func TestMismatchedGroupsServeNothingUntilAccepted(t *testing.T) {
	type testCase struct {
		name   string
		behind uint64
		change func(instantsFixture)
		want   string
	}
	moveJobs := func(f instantsFixture) { f.move("jobs", deadGroup) }
	rejectInNextTerm := func(f instantsFixture) { // the restored group repeats that term and its tickets
		check(f.t, f.restore(f.SnapshotDisks()))
		f.rejectOne()
	}
	for _, c := range cases(
		testCase{"source of a dead letter", jobsGroup, rejectInNextTerm, "aabc"},
		testCase{"destination of a dead letter", deadGroup, instantsFixture.rejectOne, "bc"},
		testCase{"source of a move", jobsGroup, moveJobs, "abc"},
		testCase{"destination of a move", deadGroup, moveJobs, ""},
	) {
		t.Run(c.name, func(t *testing.T) {
			simulateInstants(t, 5, func(f instantsFixture) {
				f.expectRefusal(f.restore(f.snapshotAround(c.behind, func() { c.change(f) })))
				_, accepted := f.ctl("accept_restore")
				checkEqual(f.t, "accepted without --force", accepted, false)
				diagnosis, _ := f.ctl("doctor")
				checkEqual(f.t, "doctor names the command", strings.Contains(fmt.Sprint(diagnosis), "accept_restore"), true)
				if c.behind == deadGroup {
					f.expectRefusal(f.restore(f.SnapshotDisks()))
				}

				f.accept()
				checkEqual(f.t, "messages", f.drainBoth(), c.want)
				f.Publish("", "jobs", "new")
				f.rejectOne()
				checkEqual(f.t, "dead letters", f.drainBoth(), "new")
				check(f.t, f.restore(f.SnapshotDisks()))
			})
		})
	}
}

func TestGroupWithoutMajorityIsCheckedWhenItReturns(t *testing.T) {
	simulateInstants(t, 5, func(f instantsFixture) {
		images := f.snapshotAround(deadGroup, f.rejectOne)
		ofJobs := f.replicasOf(jobsGroup)
		var restarts []func()
		for _, i := range f.replicasOf(deadGroup) {
			if !slices.Contains(ofJobs, i) {
				restarts = append(restarts, f.Kill(f.Node(i)))
			}
		}
		checkEqual(f.t, "stopped replicas", len(restarts), 2)
		f.Via = ofJobs[0]
		check(f.t, f.restore(images))
		f.Publish("", "jobs", "d")

		for _, restart := range restarts {
			restart()
		}
		f.Await("the mismatch", func() bool { return f.login() != nil })
		f.accept()
		checkEqual(f.t, "messages", f.drainBoth(), "bcd")
	})
}

func TestStandbyFromTwoRoundsHealsOrWantsConsent(t *testing.T) {
	skipIfShort(t, "it runs six nodes")
	linktest.RunConfigs(t, []cluster.Config{threeReplicasOn(1), threeReplicasOn(5)}, func(t *testing.T, c []*linktest.Cluster) {
		east, west := newInstantsFixture(&fixture{c[0], t}), instantsFixture{&fixture{c[1], t}}
		east.Do("PUT", "/api/users/copier", linktest.Object{"password": "secret", "tags": "standby"}, nil)
		west.follow(east.fixture)
		images := west.snapshotAround(deadGroup, func() {
			east.rejectOne()
			west.awaitRound()
		})
		reconnect := west.Cut(east.Cluster)
		west.expectRefusal(west.restore(images))
		_, response := west.Request("POST", api.ControlPath, api.Request{Verb: "standby promote", Options: map[string]string{"force": "true"}})
		checkEqual(t, "the refusal names the command", strings.Contains(string(response), "accept_restore"), true)

		reconnect()
		west.awaitRound()
		beforePromotion := west.snapshotAround(deadGroup, func() { west.failOver(east.fixture, 0) })
		checkEqual(t, "messages after a round", west.drainBoth(), "abc")

		west.expectRefusal(west.restore(beforePromotion))
		west.accept()
		checkEqual(t, "messages after a partly lost promotion", west.drainBoth(), "abc")

		west.expectRefusal(west.restore(images))
		west.accept()
		west.standby("promote", nil)
		checkEqual(t, "messages of two rounds", west.drainBoth(), "bc")
	})
}
