package integration

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/mq"
	"warren/node/settings"
	"warren/test/harness/fault"
	"warren/test/sim/linktest"
)

func withCluster(t *testing.T, nodes int, test func(t *testing.T, c *linktest.Cluster)) {
	linktest.Run(t, []int{nodes}, func(t *testing.T, c []*linktest.Cluster) { test(t, c[0]) })
}

func streamArgs(pairs ...any) amqp.Table {
	args := amqp.Table{"x-queue-type": "stream"}
	for pair := range slices.Chunk(pairs, 2) {
		args[pair[0].(string)] = pair[1]
	}
	return args
}

func clusterStatus(c *linktest.Cluster) (s api.Status) {
	c.Do(http.MethodGet, "/api/warren/status", nil, &s)
	return s
}

// awaitStreamGroups waits for count stream groups with three replicas and different leaders.
func awaitStreamGroups(c *linktest.Cluster, count int) {
	c.Await(fmt.Sprint(count, " balanced stream groups"), func() bool {
		groups, leaders := 0, map[string]bool{}
		for _, g := range clusterStatus(c).Groups {
			if mq.GroupID(g.ID).Streams() {
				groups++
				if g.Leader != "" && len(g.Replicas) == 3 {
					leaders[g.Leader] = true
				}
			}
		}
		return groups == count && len(leaders) == count
	})
}

func injectAndHeal(t *testing.T, c *linktest.Cluster, f fault.Fault) {
	c.Inject(f)
	if err := c.Heal(); err != nil {
		t.Fatal(f, err)
	}
}

func TestStreamGroupsTrackMembershipChanges(t *testing.T) {
	longtest.Require(t, "replicates streams in a simulated cluster")
	withCluster(t, 3, func(t *testing.T, c *linktest.Cluster) {
		awaitStreamGroups(c, 0)
		restart := c.Kill(c.Node(2))
		c.DeclareQueue("q", nil) // waits for the metadata leader
		var work sync.WaitGroup
		start := time.Now()
		for i := range 4 {
			c.Via = i % 2
			ch := c.Channel()
			work.Go(func() {
				if _, err := ch.QueueDeclare(fmt.Sprint("s", i), true, false, false, false, streamArgs("x-stream-filter-size-bytes", 32)); err != nil {
					t.Error(err)
				}
			})
		}
		work.Wait()
		if time.Since(start) > 1500*time.Millisecond {
			t.Errorf("the first declarations took %v", time.Since(start))
		}
		c.Via = 0
		restart()
		for round, step := range []struct {
			fault  fault.Fault
			groups int
		}{
			{fault.Fault{Kind: fault.KillAll}, 3},
			{fault.Fault{Kind: fault.Grow}, 4},
			{fault.Fault{Kind: fault.Rebalance}, 4},
			{fault.Fault{Kind: fault.Shrink, Node: 1}, 0},
			{fault.Fault{Kind: fault.Forget, Node: 1}, 0},
		} {
			for i := range 4 {
				c.Publish("", fmt.Sprint("s", i), "m")
			}
			injectAndHeal(t, c, step.fault)
			if step.groups > 0 {
				awaitStreamGroups(c, step.groups)
			}
			for i := range 4 {
				c.AwaitReady(fmt.Sprint("s", i), round+1)
			}
		}
		c.DeclareQueue("later", amqp.Table{"x-queue-leader-locator": "balanced"})
		for _, q := range clusterStatus(c).Queues {
			if mq.GroupID(q.Group).Streams() != strings.HasPrefix(q.Name, "s") {
				t.Errorf("%s is in group %d", q.Name, q.Group)
			}
		}
	})
}

// A node that opens the new stream groups late misses its turn in their first elections.
func TestFirstStreamIsLocalDespiteLateNode(t *testing.T) {
	for late := range 3 {
		withCluster(t, 3, func(t *testing.T, c *linktest.Cluster) {
			var lag sync.WaitGroup
			ch := c.Channel()
			lag.Go(func() {
				c.Inject(fault.Fault{Kind: fault.LagMetadata, Node: late, Amount: 2 * time.Second, Lasts: 2 * time.Second})
			})
			synctest.Wait()
			for _, name := range []string{"first", "second"} {
				if _, err := ch.QueueDeclare(name, true, false, false, false, streamArgs()); err != nil {
					t.Fatal(err)
				}
			}
			lag.Wait()
			awaitStreamGroups(c, 3)
			status := clusterStatus(c)
			for _, q := range status.Queues {
				if q.Leader != status.NodeID {
					t.Errorf("%s was declared through %s, and its leader is %s", q.Name, status.NodeID, q.Leader)
				}
			}
		})
	}
}

func TestStreamRetentionInCluster(t *testing.T) {
	longtest.Require(t, "replicates streams in a simulated cluster")
	withCluster(t, 3, func(t *testing.T, c *linktest.Cluster) {
		c.DeclareQueue("sized", streamArgs("x-stream-max-segment-size-bytes", 1, "x-max-length-bytes", 2900))
		c.DeclareQueue("aged", streamArgs("x-stream-max-segment-size-bytes", 1))
		for range 6 {
			c.Publish("", "sized", strings.Repeat("m", 1000))
			c.Publish("", "aged", "m")
		}
		wantTrimmedSoon := func(queue string, count int) {
			start := time.Now()
			c.AwaitReady(queue, count)
			if time.Since(start) > time.Second {
				t.Errorf("%s was trimmed after %v", queue, time.Since(start))
			}
		}
		wantTrimmedSoon("sized", 2)
		c.SetPolicy("size", "^sized$", "streams", linktest.Object{"max-length-bytes": 0})
		wantTrimmedSoon("sized", 1)
		c.SetPolicy("age", "^aged$", "queues", linktest.Object{"max-age": "1m"})
		injectAndHeal(t, c, fault.Fault{Kind: fault.RestartAll})
		if got := c.Ready("aged"); got != 6 {
			t.Errorf("%d unexpired messages remain, want 6", got)
		}
		c.AwaitReady("aged", 1)
	})
}

func TestStreamAcceptsHandoversAndIgnoresQueuePolicies(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *linktest.Cluster) {
		c.DeclareQueue("s", streamArgs())
		c.SetPolicy("p", "^s$", "all", linktest.Object{"message-ttl": 0, "expires": 1, "max-length": 0, "overflow": "reject-publish"})
		c.DeclareQueue("dying", amqp.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "s"})
		c.Publish("", "dying", "dead letter")
		c.AwaitReady("s", 1)
		c.DeclareQueue("source", nil)
		c.Publish("", "source", "moved")
		if code, body := c.Request(http.MethodPost, api.ControlPath, api.Request{Verb: "move_messages", Args: []string{"source"}, Options: map[string]string{"to-queue": "s"}, VHost: "/"}); code != http.StatusOK {
			t.Fatalf("%d %s", code, body)
		}
		c.AwaitReady("s", 2)
		c.Publish("", "source", "shovelled")
		c.SetParameter("shovel", "sh", linktest.Object{"src-uri": "amqp://", "src-queue": "source", "dest-uri": "amqp://", "dest-queue": "s"})
		c.AwaitReady("s", 3)
		c.AwaitReady("source", 0)
		if n, err := c.Channel().QueueDelete("s", false, false, false); n != 3 || err != nil {
			t.Errorf("deleted %d messages, %v; want 3", n, err)
		}
	})
}

func wantRefusal(t *testing.T, err error, code int, text string) {
	t.Helper()
	if e, ok := errors.AsType[*amqp.Error](err); !ok || e.Code != code || !strings.Contains(e.Reason, text) {
		t.Errorf("got %v, want %d %s", err, code, text)
	}
}

// The error texts match RabbitMQ 4.3, except for the conditional deletions.
func TestInvalidStreamOperationsRejected(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *linktest.Cluster) {
		declare := func(name string, durable, autoDelete, exclusive bool, args ...any) error {
			_, err := c.Channel().QueueDeclare(name, durable, autoDelete, exclusive, false, streamArgs(args...))
			return err
		}
		wantRefusal(t, declare("", true, false, false), 406, "Cannot declare a server-named queue")
		wantRefusal(t, declare("s", false, false, false), 406, "invalid property 'non-durable' for queue 's'")
		wantRefusal(t, declare("s", true, true, false), 406, "invalid property 'auto-delete'")
		wantRefusal(t, declare("s", true, false, true), 406, "invalid property 'exclusive-owner'")
		for text, args := range map[string][]any{
			"of queue type rabbit_stream_queue":                      {"x-message-ttl", 1},
			"invalid_max_age":                                        {"x-max-age", "1d"},
			"Exceeded max value for x-stream-max-segment-size-bytes": {"x-stream-max-segment-size-bytes", int64(3_000_000_001)},
			"Invalid value for x-stream-filter-size-bytes":           {"x-stream-filter-size-bytes", 15},
			"{value_zero,0}":                                         {"x-initial-cluster-size", 0},
		} {
			wantRefusal(t, declare("s", true, false, false, args...), 406, text)
		}
		awaitStreamGroups(c, 0)
		c.DeclareQueue("s", streamArgs())
		c.Publish("", "s", "m")
		_, _, err := c.Channel().Get("s", true)
		wantRefusal(t, err, 540, "basic.get not supported by stream queues queue 's' in vhost '/'")
		_, err = c.Channel().QueuePurge("s", false)
		wantRefusal(t, err, 540, "queue.purge not supported by stream queues queue 's' in vhost '/'")
		for _, ifUnused := range []bool{false, true} {
			_, err = c.Channel().QueueDelete("s", ifUnused, !ifUnused, false)
			wantRefusal(t, err, 406, "if-unused or if-empty")
		}
		c.AwaitReady("s", 1)
	})
}

func TestDefaultQueueTypeSurvivesExport(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].DeclareQueue("older", nil)
		c[0].Do(http.MethodPut, "/api/vhosts/%2F", linktest.Object{"default_queue_type": "stream"}, nil)
		c[0].DeclareQueue("older", nil)
		c[0].DeclareQueue("s", amqp.Table{"x-max-age": "1h"})
		c[0].SetPolicy("p", "", "streams", linktest.Object{"max-age": "2h"})
		var definitions linktest.Object
		c[0].Do(http.MethodGet, "/api/definitions", nil, &definitions)
		c[1].Do(http.MethodPost, "/api/definitions", definitions, nil)
		for name, want := range map[string]string{"older": "classic <nil>", "s": "stream p"} {
			var q linktest.Object
			if c[1].Do(http.MethodGet, "/api/queues/%2F/"+name, nil, &q); fmt.Sprintf("%v %v", q["type"], q["policy"]) != want {
				t.Errorf("%s: got %v, want the type and policy %s", name, q, want)
			}
		}
	})
}

func TestStreamsCanBeDisabled(t *testing.T) {
	linktest.RunWith(t, []int{1}, func(_ int, cfg *settings.Config) { cfg.NoStreams = true }, func(t *testing.T, c []*linktest.Cluster) {
		_, err := c[0].Channel().QueueDeclare("s", true, false, false, false, streamArgs())
		wantRefusal(t, err, 406, "queue_types.stream.enabled")
		awaitStreamGroups(c[0], 0)
	})
}

func TestQueuePlacementUnaffectedByStreams(t *testing.T) {
	linktest.RunWith(t, []int{1}, func(_ int, cfg *settings.Config) { cfg.Groups = 2 }, func(t *testing.T, all []*linktest.Cluster) {
		c := all[0]
		for i := range 8 {
			c.DeclareQueue(fmt.Sprint("s", i), streamArgs())
			c.DeclareQueue(fmt.Sprint("q", i), nil)
		}
		queues := map[mq.GroupID]int{}
		for _, q := range clusterStatus(c).Queues {
			if g := mq.GroupID(q.Group); !g.Streams() {
				queues[g]++
			}
		}
		if counts := slices.Collect(maps.Values(queues)); !slices.Equal(counts, []int{4, 4}) {
			t.Errorf("queues per group = %v, want 4 in each of 2", queues)
		}
	})
}
