package integration

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node/settings"
	"warren/test/sim/linktest"
	"warren/test/sim/network"
)

const (
	blockedLinks = 4
	// backlogMessages is the backlog of each link. It exceeds what a link may hold in memory and on disk.
	backlogMessages = 24
	messageBytes    = 256 << 10
)

func backlogBodies() (bodies []string) {
	for _, number := range linktest.Numbered(backlogMessages) {
		bodies = append(bodies, number+strings.Repeat(".", messageBytes))
	}
	return bodies
}

func setWatermark(c *linktest.Cluster, fraction string) {
	c.Do(http.MethodPost, api.ControlPath, api.Request{Verb: "set_vm_memory_high_watermark", Args: []string{fraction}, VHost: "/"}, nil)
}

func linksAccount(c *linktest.Cluster) api.BudgetAccount {
	var status api.Status
	c.Do(http.MethodGet, "/api/warren/status", nil, &status)
	return status.Budget[slices.IndexFunc(status.Budget, func(a api.BudgetAccount) bool { return a.Holder == "links" })]
}

// testLinksUnderAlarm gives several links a backlog while their node has the smallest budget and a memory
// alarm. prepare declares the named federated exchange or queue downstream, and returns a function that
// receives its messages.
func testLinksUnderAlarm(t *testing.T, address func(name string) (exchange, key string), prepare func(t *testing.T, down *linktest.Cluster, name string) func() []amqp091.Delivery) {
	meter := meteredNetwork{bytes: new(atomic.Int64), dials: new(atomic.Int64)}
	configure := func(_ int, cfg *settings.Config) {
		cfg.Network = meteredNetwork{cfg.Network.(*network.Host), meter.bytes, meter.dials}
	}
	linktest.RunWith(t, []int{1, 1}, configure, func(t *testing.T, c []*linktest.Cluster) {
		up, down, bodies := c[0], c[1], backlogBodies()
		receivers := map[string]func() []amqp091.Delivery{}
		for i := range blockedLinks {
			name := fmt.Sprint("f", i)
			receivers[name] = prepare(t, down, name)
		}
		down.SetParameter("federation-upstream", "up", object{"uri": up.URIs()})
		down.SetPolicy("federate", "^f", "all", object{"federation-upstream-set": "all"})
		down.AwaitFederation(blockedLinks)
		setWatermark(down, "0")
		<-time.After(2 * time.Second)
		for name := range receivers {
			exchange, key := address(name)
			up.Publish(exchange, key, bodies...)
		}
		<-time.After(5 * time.Second)
		if a := linksAccount(down); a.Used == 0 || a.Used > a.Limit+messageBytes {
			t.Errorf("the links use %d of %d bytes", a.Used, a.Limit)
		}
		if read := meter.bytes.Load(); read > blockedLinks*backlogMessages*messageBytes*2/3 {
			t.Errorf("the blocked links have read %d bytes", read)
		}

		setWatermark(down, "1")
		for name, receive := range receivers {
			if !slices.Equal(linktest.Bodies(receive()), bodies) {
				t.Errorf("%s did not get each message once and in order", name)
			}
		}
		down.Await("the links to release their memory", func() bool { return linksAccount(down).Used == 0 })
	})
}

func TestBlockedExchangeLinksWithinBudget(t *testing.T) {
	address := func(name string) (string, string) { return name, "" }
	testLinksUnderAlarm(t, address, func(_ *testing.T, down *linktest.Cluster, name string) func() []amqp091.Delivery {
		down.DeclareExchange(name, "fanout")
		down.DeclareQueue("out-"+name, nil)
		down.Bind("out-"+name, "", name)
		return func() []amqp091.Delivery { return down.Drain("out-"+name, backlogMessages) }
	})
}

func TestBlockedQueueLinksWithinBudget(t *testing.T) {
	address := func(name string) (string, string) { return "", name }
	testLinksUnderAlarm(t, address, func(t *testing.T, down *linktest.Cluster, name string) func() []amqp091.Delivery {
		down.DeclareQueue(name, nil)
		deliveries, err := down.Channel().Consume(name, "", false, false, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		return func() []amqp091.Delivery { return receive(t, deliveries, backlogMessages) }
	})
}
