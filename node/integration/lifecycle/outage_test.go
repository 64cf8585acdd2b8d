package lifecycle

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/internal/longtest"
	"warren/management/api"
	"warren/management/backup"
	"warren/mq"
	"warren/node/admin"
	"warren/node/groups"
	"warren/node/nodetest"
	"warren/test/harness/fault"
	"warren/test/sim/network"
)

// outage is a cluster of five nodes with three replicas per group, of which two nodes are about to fail.
type outage struct {
	*nodetest.Node // leads the metadata and the group doomed, and survives
	net            *network.Network
	nodes          []*nodetest.Node
	victims        []int // indexes of the followers of doomed
	doomed         mq.GroupID
	ch             *amqp091.Channel
}

const outageQueues, outageStreams = 40, 5

// prepareOutage starts the cluster, and spreads queues and streams with one message each over its groups.
func prepareOutage(t *testing.T) *outage {
	o := &outage{net: network.New(1)}
	for i := range 5 {
		cfg := nodetest.SingleNodeConfig(t, fmt.Sprint("n", i))
		if i > 0 {
			cfg = nodetest.JoinConfig(t, cfg.Name, o.nodes[0])
		}
		address := network.Loopback(i+1).String() + ":0"
		cfg.Network, cfg.AMQPListen, cfg.HTTPListen, cfg.ClusterListen, cfg.Groups = o.net.Host(i+1), address, address, address, 10
		o.nodes = append(o.nodes, nodetest.Start(t, cfg).AwaitReady())
	}
	nodetest.Await(t, "the replicas to be spread", func() bool {
		votes, _ := nodetest.CountVotes(t, o.nodes)
		return slices.Min(votes) == 6 && slices.Max(votes) == 6 && len(nodetest.Voters(t, o.nodes, groups.Metadata)) == 5
	})
	o.Node = o.nodes[slices.IndexFunc(o.nodes, func(n *nodetest.Node) bool { return n.Broker.Metadata().Leads() })]
	o.ch = o.Channel()
	for i := range outageQueues + outageStreams {
		name, args := fmt.Sprint("q", i), amqp091.Table{"x-queue-leader-locator": "balanced"}
		if i >= outageQueues {
			args["x-queue-type"] = "stream"
		}
		if _, err := o.ch.QueueDeclare(name, true, false, false, false, args); err != nil {
			t.Fatal(err)
		}
		nodetest.Publish(t, o.ch, name, "m")
	}
	nodetest.Await(t, "the metadata leader to lead a queue group", func() bool {
		return slices.ContainsFunc(meta.QueueGroups(o.Broker.View()), func(g meta.Group) bool {
			leader, _, _ := o.Broker.Leader(g.ID)
			o.doomed = g.ID
			return string(leader) == o.Cluster.ID()
		})
	})
	for i, n := range o.nodes {
		if n != o.Node && slices.Contains(o.Broker.View().Group(o.doomed).Replicas, mq.NodeID(n.Cluster.ID())) {
			o.victims = append(o.victims, i)
		}
	}
	return o
}

// freeze makes the victims silent without closing their connections, until the test ends.
func (o *outage) freeze() {
	for _, i := range o.victims {
		o.T.Cleanup(o.net.Impair(fault.Isolate.Links(i+1, 0, []int{1, 2, 3, 4, 5}), network.Impairment{Held: true}))
	}
}

// isDead reports whether both victims have a replica of a group.
func (o *outage) isDead(g mq.GroupID) bool {
	return !slices.ContainsFunc(o.victims, func(i int) bool {
		return !slices.Contains(o.Broker.View().Group(g).Replicas, mq.NodeID(o.nodes[i].Cluster.ID()))
	})
}

func (o *outage) isUnavailable(queue any) bool {
	return o.isDead(o.Broker.View().Queue("/", queue.(string)).Group)
}

// awaitElections waits until exactly the groups that have a majority are reported to have a leader.
func (o *outage) awaitElections() {
	nodetest.Await(o.T, "the status to name a leader for exactly the groups with a majority", func() bool {
		return !slices.ContainsFunc(o.Status().Groups[1:], func(g api.Group) bool { return (g.Leader == "") != o.isDead(mq.GroupID(g.ID)) })
	})
	nodetest.Await(o.T, "the new leaders to serve their queues", func() bool {
		statuses := o.Reporter.Queues.QueueStatuses(o.T.Context(), slices.Collect(o.Broker.View().EachQueue("/")))
		return !slices.ContainsFunc(statuses, func(q api.Queue) bool { return q.Ready < 0 && !o.isUnavailable(q.Name) })
	})
}

// promptly returns the response to a request, which must succeed within two seconds.
func (o *outage) promptly(method, path string, body any) []byte {
	o.T.Helper()
	start := time.Now()
	response := o.API("guest").Want(o.T, http.StatusOK, method, path, body)
	if took := time.Since(start); took > 2*time.Second {
		o.T.Errorf("%s %v took %v", path, body, took)
	}
	return response
}

func (o *outage) list(verb string, args ...string) (reply api.Reply) {
	o.T.Helper()
	if err := json.Unmarshal(o.promptly("POST", api.ControlPath, api.Request{Verb: verb, VHost: "/", Args: args}), &reply); err != nil {
		o.T.Fatal(err)
	}
	return reply
}

func TestNewQueuesAvoidGroupsWithoutMajority(t *testing.T) {
	longtest.Require(t, "spreads ten groups over five nodes")
	nodetest.RunSimulated(t, func(t *testing.T) {
		o := prepareOutage(t)
		o.freeze()
		if g, err := o.Broker.Placer.GroupFor(t.Context(), nil); err != nil || o.isDead(g) {
			t.Errorf("at the moment of the failure, GroupFor = %d, %v; want a group with a majority", g, err)
		}
		for i := range 12 {
			for _, args := range []amqp091.Table{nil, {"x-queue-leader-locator": "balanced"}, {"x-queue-type": "stream", "x-queue-leader-locator": "balanced"}} {
				if _, err := o.ch.QueueDeclare(fmt.Sprint("new", i, len(args)), true, false, false, false, args); err != nil {
					t.Fatal(err)
				}
			}
			if err := o.ch.ExchangeDeclare(fmt.Sprint("new", i), "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "fanout"}); err != nil {
				t.Fatal(err)
			}
		}
		for _, g := range o.Broker.View().Groups() {
			for q := range o.Broker.View().QueuesOf(g.ID) {
				if strings.HasPrefix(q.Name, "new") && o.isDead(g.ID) {
					t.Errorf("%s is in group %d, which has no majority", q.Name, g.ID)
				}
			}
		}

		o.awaitElections()
		moved := o.Broker.View().Queue("/", "new0 0")
		if err := o.Reporter.Queues.RegroupQueue(t.Context(), moved, uint64(o.doomed)); err == nil || !strings.Contains(err.Error(), "has no leader") {
			t.Errorf("move to a group without a majority: err = %v, want a refusal", err)
		}
	})
}

func TestListsDuringPartialOutage(t *testing.T) {
	longtest.Require(t, "spreads ten groups over five nodes")
	nodetest.RunSimulated(t, func(t *testing.T) {
		o := prepareOutage(t)
		o.freeze()
		var requests sync.WaitGroup // all begin at the moment of the failure
		for _, path := range []string{"queues", "overview", "nodes", "vhosts", "connections", "channels", "consumers", "exchanges", "warren/status", "warren/dead-letters/%2F"} {
			requests.Go(func() { o.promptly("GET", "/api/"+path, nil) })
		}
		for _, verb := range []string{"list_queues", "list_removals", "list_connections", "list_consumers", "list_stream_consumers", "list_stream_consumer_groups", "cluster_status"} {
			requests.Go(func() { o.list(verb) })
		}
		requests.Wait()

		o.awaitElections()
		sizes, counts := o.list("list_queues", "name", "message_bytes"), o.list("list_queues", "name", "messages", "state")
		var objects []api.Row
		if err := json.Unmarshal(o.promptly("GET", "/api/queues", nil), &objects); err != nil {
			t.Fatal(err)
		}
		if len(counts.Rows) != outageQueues+outageStreams || len(objects) != len(counts.Rows) {
			t.Fatalf("ctl lists %d queues and the HTTP API %d, want all", len(counts.Rows), len(objects))
		}
		for _, row := range slices.Concat(counts.Rows, objects) {
			wantState, wantMessages := "running", any(1.0)
			if o.isUnavailable(row["name"]) {
				wantState, wantMessages = "down", nil
			}
			if row["state"] != wantState || row["messages"] != wantMessages {
				t.Errorf("%s is %v with %v messages, want %v with %v", row["name"], row["state"], row["messages"], wantState, wantMessages)
			}
		}
		for _, row := range sizes.Rows {
			if (row["message_bytes"] == nil) != o.isUnavailable(row["name"]) {
				t.Errorf("%s has %v bytes, want a size exactly if it is available", row["name"], row["message_bytes"])
			}
		}
		if warning := o.list("list_stream_consumer_groups").Warning; strings.Contains(warning, "unavailable stream") != slices.ContainsFunc(objects, func(q api.Row) bool {
			return q["type"] == "stream" && q["state"] == "down"
		}) {
			t.Errorf("warning = %q, want one exactly if a stream is unavailable", warning)
		}
		unavailable := counts.Rows[slices.IndexFunc(counts.Rows, func(q api.Row) bool { return q["state"] == "down" })]["name"].(string)
		start := time.Now()
		_, err := admin.Messages{Broker: o.Broker}.Browse(t.Context(), api.Caller{Command: true, User: mq.User{Tags: []string{"administrator"}}}, o.Broker.View().Queue("/", unavailable), api.Browse{Count: 1})
		if took := time.Since(start); err == nil || !strings.Contains(err.Error(), "has no leader") || took > 2*time.Second {
			t.Errorf("browsing an unavailable queue: %v after %v, want a prompt error", err, took)
		}
		if !strings.Contains(sizes.Warning, "unavailable queues") {
			t.Errorf("warning = %q, want one that explains the missing sizes", sizes.Warning)
		}
	})
}

func TestBackupDuringPartialOutage(t *testing.T) {
	longtest.Require(t, "spreads ten groups over five nodes")
	nodetest.RunSimulated(t, func(t *testing.T) {
		o := prepareOutage(t)
		var omitted, saved []string
		for q := range o.Broker.View().EachQueue("/") {
			if o.isDead(q.Group) {
				omitted = append(omitted, q.Name)
			} else {
				saved = append(saved, q.Name)
			}
		}
		o.freeze()
		start := time.Now()
		refusal := string(o.API("guest").Want(t, http.StatusServiceUnavailable, "POST", api.BackupPath+"?rate=0", nil))
		if took := time.Since(start); took > 6*time.Second || !strings.Contains(refusal, "'"+omitted[0]+"' in vhost '/'") || !strings.Contains(refusal, "--partial") {
			t.Errorf("after %v: %s; want a quick refusal that names %s and --partial", took, refusal, omitted[0])
		}

		contents, err := backup.Check(bytes.NewReader(o.API("guest").Want(t, http.StatusOK, "POST", api.BackupPath+"?rate=0&partial=true", nil)))
		if err != nil {
			t.Fatal(err)
		}
		names := func(queues []backup.Queue) (all []string) {
			for _, q := range queues {
				all = append(all, q.Name)
			}
			return slices.Sorted(slices.Values(all))
		}
		if !slices.Equal(names(contents.Omitted), omitted) || !slices.Equal(names(contents.Queues), saved) || contents.Messages != uint64(len(saved)) {
			t.Errorf("the backup omits %v, and has %d messages of %v; want it to omit %v", names(contents.Omitted), contents.Messages, names(contents.Queues), omitted)
		}
	})
}

func TestBackupNeedsGroupsWithoutQueues(t *testing.T) {
	longtest.Require(t, "spreads ten groups over five nodes")
	nodetest.RunSimulated(t, func(t *testing.T) {
		o := prepareOutage(t)
		for q := range o.Broker.View().EachQueue("/") {
			if _, err := o.ch.QueueDelete(q.Name, false, false, false); err != nil {
				t.Fatal(err)
			}
		}
		o.freeze()
		o.API("guest").Want(t, http.StatusServiceUnavailable, "POST", api.BackupPath+"?rate=0", nil)
		contents, err := backup.Check(bytes.NewReader(o.API("guest").Want(t, http.StatusOK, "POST", api.BackupPath+"?rate=0&partial=true", nil)))
		if err != nil {
			t.Fatal(err)
		}
		if want := (backup.Queue{ID: uint64(o.doomed), Kind: backup.KindGroup}); !slices.Contains(contents.Omitted, want) {
			t.Errorf("the backup omits %v, want %v among them", contents.Omitted, &want)
		}
	})
}
