package integration

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/sim/linktest"
	"warren/test/sim/network"
)

var highLatency = network.Impairment{Latency: 50 * time.Millisecond}

func uriWithLogin(c *linktest.Cluster, login string) string {
	return strings.Replace(c.URIs()[0], "guest:guest", login, 1)
}

func clearPolicy(c *linktest.Cluster, name string) {
	c.Do(http.MethodDelete, "/api/policies/%2F/"+name, nil, nil)
}

func TestLinkRemovalKeepsBacklog(t *testing.T) {
	for name, removeLink := range map[string]func(up, down *linktest.Cluster){
		"upstream exchange changed": func(up, down *linktest.Cluster) { federate(down, up, object{"exchange": "y"}) },
		"policy deleted":            func(_, down *linktest.Cluster) { clearPolicy(down, "federate") },
		"upstream deleted": func(up, down *linktest.Cluster) {
			federate(down, up, object{"resource-cleanup-mode": "never"})
			down.ClearParameter("federation-upstream", "up")
		},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
				up, down := c[0], c[1]
				bindOutQueue(down, "k")
				federate(down, up, object{})
				down.AwaitFederation(1)
				down.SetPolicy("full", "^out$", "queues", object{"max-length": 1, "overflow": "reject-publish"})
				up.Publish("x", "k", linktest.Numbered(10)...)
				<-time.After(time.Second)
				removeLink(up, down)
				<-time.After(20 * time.Second)
				if left, arrived := up.Ready("federation: x -> "+clusterName(down)), down.Ready("out"); left+arrived != 10 {
					t.Errorf("%d messages at the upstream and %d downstream, want 10 in total", left, arrived)
				}
			})
		})
	}
}

// The removal cannot connect until after resource-cleanup-mode has been set, so the removed link's own
// definition lacks that setting.
func TestRemovalUsesCurrentCleanupMode(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		bindOutQueue(down, "k")
		federate(down, up, object{})
		down.AwaitFederation(1)
		repair := down.Cut(up)
		clearPolicy(down, "federate")
		<-time.After(time.Second)
		down.SetParameter("federation-upstream", "up", object{"uri": up.URIs(), "resource-cleanup-mode": "never"})
		repair()
		<-time.After(time.Minute)
		up.Publish("x", "k", "m")
		if got := up.Ready("federation: x -> " + clusterName(down)); got != 1 {
			t.Errorf("%d messages wait at the upstream, want 1", got)
		}
	})
}

func declareAutoDelete(c *linktest.Cluster, durable bool) {
	c.With(func(ch *amqp091.Channel) error {
		_, err := ch.QueueDeclare("q", durable, true, false, false, nil)
		return err
	})
}

func TestAutoDeleteUpstreamSurvivesReconnects(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		declareAutoDelete(up, false)
		down.DeclareQueue("q", nil)
		up.Publish("", "q", linktest.Numbered(30)...)
		federate(down, up, object{"prefetch-count": 2})
		deliveries := consume(t, down, 0)
		down.Impair(up.Cluster, highLatency)
		var got []amqp091.Delivery
		for i := range 10 {
			got = append(got, receive(t, deliveries, 3)...)
			<-time.After(time.Duration(i) * 35 * time.Millisecond)
			down.Reset(up)
		}
		up.Publish("", "q", "last")
		got = append(got, receive(t, deliveries, 1)...)
		want := append(linktest.Numbered(30), "last")
		if bodies := linktest.Bodies(got); !slices.Equal(slices.Sorted(slices.Values(bodies)), slices.Sorted(slices.Values(want))) {
			t.Errorf("got %q", bodies)
		}
	})
}

func TestAutoDeleteUpstreamKeptWithoutConfigureAccess(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		declareAutoDelete(up, true)
		down.DeclareQueue("q", nil)
		up.Publish("", "q", linktest.Numbered(30)...)
		up.Do(http.MethodPut, "/api/users/link", object{"password": "p", "tags": ""}, nil)
		up.Do(http.MethodPut, "/api/permissions/%2F/link", object{"configure": "", "write": "", "read": ".*"}, nil)
		down.SetParameter("federation-upstream", "up", object{"uri": uriWithLogin(up, "link:p"), "prefetch-count": 2})
		down.SetPolicy("federate", "^q$", "all", object{"federation-upstream": "up"})
		down.Impair(up.Cluster, highLatency)
		deliveries := consume(t, down, 0)
		<-time.After(15 * time.Second) // the link pauses
		receive(t, deliveries, 30)
	})
}

func TestDeclaredAutoDeleteUpstreamRemovedWithLocalQueue(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		declareAutoDelete(down, true)
		federate(down, up, object{})
		down.AwaitFederation(1)
		down.With(func(ch *amqp091.Channel) error {
			_, err := ch.QueueDelete("q", false, false, false)
			return err
		})
		up.AwaitReady("q", -1)
	})
}

// A polling link has no consumer, so the upstream queue looks unused while the link holds a message.
func TestRemovalKeepsQueueWithUnackedMessage(t *testing.T) {
	linktest.Run(t, []int{1, 1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, declarer, holder := c[0], c[1], c[2]
		for _, down := range c[1:] {
			declareAutoDelete(down, true)
			federate(down, up, object{})
			down.AwaitFederation(1)
		}
		deliveries := consume(t, holder, 0)
		<-time.After(5 * time.Second)
		up.Publish("", "q", "m")
		repair := up.Stall(holder)
		up.AwaitReady("q", 0)
		declarer.With(func(ch *amqp091.Channel) error {
			_, err := ch.QueueDelete("q", false, false, false)
			return err
		})
		<-time.After(5 * time.Second)
		up.Reset(holder)
		repair()
		receive(t, deliveries, 1)

		clearPolicy(holder, "federate")
		up.AwaitReady("q", -1)
		up.AwaitReady("q lock", -1)
	})
}

func TestPausedLinkPreventsUpstreamExpiry(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		down.DeclareQueue("q", nil)
		up.DeclareQueue("q", amqp091.Table{"x-expires": 3000})
		federate(down, up, object{})
		down.AwaitFederation(1)
		<-time.After(15 * time.Second)
		up.Publish("", "q", "m")
		<-time.After(15 * time.Second)
		receive(t, consume(t, down, 0), 1)
	})
}

func TestBCCMatchForwarded(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		bindOutQueue(down, "to.*")
		federate(down, up, object{"resource-cleanup-mode": "never"})
		down.AwaitFederation(1)
		publish := func(key string) {
			up.With(func(ch *amqp091.Channel) error {
				m := amqp091.Publishing{Headers: amqp091.Table{"BCC": []any{"unrelated", "to.secret"}}}
				return errors.Join(ch.Tx(), ch.Publish("x", key, false, false, m), ch.TxCommit())
			})
		}
		publish("other")
		if d := down.Drain("out", 1)[0]; d.RoutingKey != "other" || d.Headers["BCC"] != nil {
			t.Errorf("got %+v", d)
		}

		// A consumer of the link's queue sees only those words of a BCC key that the link's bindings contain.
		clearPolicy(down, "federate")
		<-time.After(5 * time.Second)
		publish("other")
		publish("to.all")
		got := up.Drain("federation: x -> "+clusterName(down), 2)
		if shown := fmt.Sprint(got[0].Headers["BCC"], got[1].Headers["BCC"]); shown != "[to.*] <nil>" {
			t.Errorf("BCC headers = %s", shown)
		}
	})
}

func TestHistoryExchangeNotReplayed(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		up.DeclareExchange("x", "x-recent-history")
		bindOutQueue(down, "k")
		federate(down, up, object{})
		down.AwaitFederation(1)
		up.Publish("x", "k", linktest.Numbered(3)...)
		down.AwaitReady("out", 3)
		down.Reset(up)
		<-time.After(5 * time.Second)
		down.Bind("out", "another", "x")
		expectEachOnce(t, down, 3)
	})
}

func TestRecreatedUpstreamExchangeRebound(t *testing.T) {
	for name, write := range map[string]string{"with a sentinel": ".*", "without write access": "^federation: "} {
		t.Run(name, func(t *testing.T) {
			linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
				up, down := c[0], c[1]
				keys := linktest.Numbered(120)
				for _, key := range keys {
					bindOutQueue(down, key)
				}
				up.Do(http.MethodPut, "/api/users/link", object{"password": "p", "tags": ""}, nil)
				up.Do(http.MethodPut, "/api/permissions/%2F/link", object{"configure": ".*", "write": write, "read": ".*"}, nil)
				down.SetParameter("federation-upstream", "up", object{"uri": uriWithLogin(up, "link:p"), "bind-nowait": true})
				down.SetPolicy("federate", "^x$", "all", object{"federation-upstream": "up"})
				down.AwaitFederation(1)
				up.With(func(ch *amqp091.Channel) error { return ch.ExchangeDelete("x", false, false) })
				up.DeclareExchange("x", "topic")
				if write == ".*" {
					<-time.After(10 * time.Second)
				} else {
					<-time.After(40 * time.Second)
				}
				for _, key := range keys {
					up.Publish("x", key, "m")
				}
				expectEachOnce(t, down, len(keys))
			})
		})
	}
}

func TestBindNowaitAvoidsRoundTrips(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		const count = 100
		up, down := c[0], c[1]
		for _, key := range linktest.Numbered(count) {
			bindOutQueue(down, key)
		}
		down.Impair(up.Cluster, highLatency)
		start := time.Now()
		federate(down, up, object{"bind-nowait": true})
		down.AwaitFederation(1)
		if elapsed := time.Since(start); elapsed > count*2*highLatency.Latency {
			t.Errorf("the link took %v to start, want less than one round trip per binding", elapsed)
		}
	})
}

// The message reaches x by its routing key, and matches the link's binding by a BCC key.
func TestBCCMatchThroughExchangeBinding(t *testing.T) {
	for name, afterPublish := range map[string]func(*amqp091.Channel) error{
		"route exists":  func(*amqp091.Channel) error { return nil },
		"route deleted": func(ch *amqp091.Channel) error { return ch.ExchangeDelete("entry", false, false) },
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
				up, down := c[0], c[1]
				bindOutQueue(down, "to.*")
				federate(down, up, object{})
				down.AwaitFederation(1)
				up.DeclareExchange("entry", "direct")
				repair := down.Cut(up)
				down.Reset(up)
				up.With(func(ch *amqp091.Channel) error {
					m := amqp091.Publishing{Headers: amqp091.Table{"BCC": []any{"to.secret"}}}
					return errors.Join(ch.ExchangeBind("x", "k", "entry", false, nil),
						ch.Tx(), ch.Publish("entry", "k", false, false, m), ch.TxCommit(), afterPublish(ch))
				})
				repair()
				expectEachOnce(t, down, 1)
			})
		})
	}
}

func TestBacklogKeepsBCCAfterExchangeDeletion(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		const count = 20
		up, down := c[0], c[1]
		bindOutQueue(down, "to.*")
		federate(down, up, object{"prefetch-count": 2})
		down.AwaitFederation(1)
		down.Impair(up.Cluster, highLatency)
		up.With(func(ch *amqp091.Channel) error {
			err := ch.Tx()
			for range count {
				m := amqp091.Publishing{Headers: amqp091.Table{"BCC": []any{"to.secret"}}}
				err = errors.Join(err, ch.Publish("x", "k", false, false, m))
			}
			return errors.Join(err, ch.TxCommit(), ch.ExchangeDelete("x", false, false))
		})
		expectEachOnce(t, down, count)
	})
}

func TestAutoDeleteQueueCreatedDuringPauseSurvives(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		down.DeclareQueue("q", nil)
		federate(down, up, object{"prefetch-count": 2})
		down.AwaitFederation(1)
		up.With(func(ch *amqp091.Channel) error {
			_, err := ch.QueueDelete("q", false, false, false)
			return err
		})
		declareAutoDelete(up, true)
		up.Publish("", "q", linktest.Numbered(30)...)
		down.Impair(up.Cluster, highLatency)
		deliveries := consume(t, down, 0)
		<-time.After(15 * time.Second) // the link pauses again
		receive(t, deliveries, 30)
	})
}

func TestRemovalWithMaximumQueueName(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		bindOutQueue(down, "k")
		suffix := " -> " + clusterName(down) + ":x"
		remote := strings.Repeat("y", 253-len("federation: ")-len(suffix))
		federate(down, up, object{"exchange": remote})
		down.AwaitFederation(1)
		up.AwaitReady("federation: "+remote+suffix, 0)
		clearPolicy(down, "federate")
		up.AwaitReady("federation: "+remote+suffix, -1)
	})
}

// publishBCC publishes messages to x that match "to.*" only by a BCC key.
func publishBCC(c *linktest.Cluster, count int) {
	c.With(func(ch *amqp091.Channel) error {
		err := ch.Tx()
		for range count {
			m := amqp091.Publishing{Headers: amqp091.Table{"BCC": []any{"to.secret"}}}
			err = errors.Join(err, ch.Publish("x", "k", false, false, m))
		}
		return errors.Join(err, ch.TxCommit())
	})
}

func TestLostBindingsDetectedDespiteNewBinding(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		bindOutQueue(down, "to.*")
		federate(down, up, object{"prefetch-count": 1})
		down.AwaitFederation(1)
		down.SetPolicy("full", "^out$", "queues", object{"max-length": 1, "overflow": "reject-publish"})
		publishBCC(up, 10)
		<-time.After(100 * time.Millisecond)
		up.With(func(ch *amqp091.Channel) error { return ch.ExchangeDelete("x", false, false) })
		up.DeclareExchange("x", "topic")
		bindOutQueue(down, "new")
		<-time.After(100 * time.Millisecond)
		clearPolicy(down, "full")
		expectEachOnce(t, down, 10)
	})
}
