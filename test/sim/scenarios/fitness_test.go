package scenarios

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node/settings"
	"warren/test/harness/fault"
)

func (f *fixture) status() (s api.Status) {
	f.Do(http.MethodGet, "/api/warren/status", nil, &s)
	return s
}

// groupsLedBy returns the number of groups that a node leads, including the metadata.
func (f *fixture) groupsLedBy(node int) (count int) {
	s := f.status()
	for _, g := range s.Groups {
		if g.Leader == s.Members[node-1].ID {
			count++
		}
	}
	return count
}

// leaderOfOnlyQueue returns the number of a node.
func (f *fixture) leaderOfOnlyQueue() int {
	s := f.status()
	return 1 + slices.IndexFunc(s.Members, func(m api.Member) bool { return m.ID == s.Queues[0].Leader })
}

func (f *fixture) publishFor(duration time.Duration) {
	for start := time.Now(); time.Since(start) < duration; <-time.After(500 * time.Millisecond) {
		f.Publish("", "q", "m")
	}
}

func (f *fixture) setDiskFreeLimit(node int, limit string) {
	request := must(json.Marshal(api.Request{Verb: "set_disk_free_limit", Args: []string{limit}}))
	if status, response := f.request(node, http.MethodPost, api.ControlPath, string(request)); status != http.StatusOK {
		f.t.Fatalf("status %d: %s", status, response)
	}
}

func (f *fixture) requireInResponse(node int, path, want string) {
	f.t.Helper()
	if _, response := f.request(node, http.MethodGet, path, ""); !strings.Contains(string(response), want) {
		f.t.Errorf("%s lacks %q: %.2000s", path, want, response)
	}
}

const moreThanAnyDisk = "1000000GB"

func TestNodeWithSlowDiskHandsOverUntilItIsWell(t *testing.T) {
	simulate(t, 3, func(f *fixture) {
		f.DeclareQueue("q", nil)
		sick := f.leaderOfOnlyQueue()
		go f.Inject(fault.Fault{Kind: fault.SlowDisk, Node: sick - 1, Amount: 200 * time.Millisecond, Lasts: 30 * time.Second})
		f.publishFor(25 * time.Second)
		if n := f.groupsLedBy(sick); n > 0 {
			f.t.Fatalf("the slow node leads %d groups", n)
		}
		f.requireInResponse(sick, "/metrics", `warren_node_unfit{reason="slow_disk"} 1`)
		f.requireInResponse(sick%3+1, "/api/warren/findings", f.Name(sick)+" is unfit to lead queues, because its disk")

		f.publishFor(20 * time.Second)
		<-time.After(time.Minute)
		f.Await("a group on the recovered node", func() bool { return f.groupsLedBy(sick) > 0 })
	}, withThreeGroups)
}

func withThreeGroups(cfg *settings.Config) { cfg.Groups = 3 }

func TestEquallySlowNodesKeepTheirGroups(t *testing.T) {
	simulate(t, 3, func(f *fixture) {
		f.DeclareQueue("q", nil)
		<-time.After(20 * time.Second) // for the balancer
		before := f.status().Groups
		go f.Inject(fault.Fault{Kind: fault.SlowDisk, All: true, Amount: 200 * time.Millisecond, Lasts: time.Minute})
		f.publishFor(70 * time.Second)
		after := f.status().Groups
		if !slices.EqualFunc(before, after, func(a, b api.Group) bool { return a.Term == b.Term }) {
			f.t.Errorf("the groups changed from %+v to %+v", before, after)
		}
	})
}

func TestNodeWithDiskAlarmHandsOver(t *testing.T) {
	simulate(t, 3, func(f *fixture) {
		f.DeclareQueue("q", nil)
		full := f.leaderOfOnlyQueue()
		f.setDiskFreeLimit(full, moreThanAnyDisk)
		f.Await("the handover", func() bool { return f.groupsLedBy(full) == 0 })
		f.Via = full % 3
		f.Publish("", "q", "m")
	})
}

func TestDiskAlarmsOfBothFollowersBlockPublishers(t *testing.T) {
	simulate(t, 3, func(f *fixture) {
		f.DeclareQueue("q", nil)
		leader := f.leaderOfOnlyQueue()
		f.Via = leader - 1
		f.setDiskFreeLimit(leader%3+1, moreThanAnyDisk)
		f.setDiskFreeLimit((leader+1)%3+1, moreThanAnyDisk)
		<-time.After(2 * time.Second)
		check(f.t, f.Channel().Publish("", "q", false, false, amqp091.Publishing{}))
		<-time.After(10 * time.Second)
		if f.Ready("q") > 0 {
			f.t.Error("the message was stored")
		}
		f.setDiskFreeLimit(leader%3+1, "1")
		f.AwaitReady("q", 1)
	})
}
