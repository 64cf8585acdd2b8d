package manual

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/test/harness"
)

const (
	// guestURL is the URL of the node on the client's own machine.
	guestURL = "amqp://guest:guest@127.0.0.1/"
	// batchSize is the number of messages that publish sends.
	batchSize = 20
)

// site returns an HTTP client that connects to a node from its own machine.
func (l *lab) site(name string) harness.Site {
	dial := func(_ context.Context, network, address string) (net.Conn, error) {
		return l.machineByName(name).dial(network, address)
	}
	return harness.Site{URL: "http://127.0.0.1:15672", Web: &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}}
}

func (l *lab) status(name string) api.Status {
	l.t.Helper()
	status, err := l.site(name).Status()
	l.must(err)
	return status
}

// wantCluster waits until exactly these nodes form a healthy cluster, in which every Raft group has all its replicas.
func (l *lab) wantCluster(names ...string) {
	l.t.Helper()
	var sites []harness.Site
	var want []string
	for _, name := range names {
		sites, want = append(sites, l.site(name)), append(want, "warren@"+name)
	}
	l.eventually(func() error {
		if problem := harness.HealthProblem(sites); problem != "" {
			return errors.New(problem)
		}
		for _, name := range names {
			status := l.status(name)
			var members []string
			for _, m := range status.Members {
				members = append(members, m.Name)
			}
			if !slices.Equal(members, want) {
				return fmt.Errorf("%s has the members %v, want %v", name, members, want)
			}
			for _, g := range status.Groups {
				if len(g.Replicas) < min(3, len(names)) {
					return fmt.Errorf("group %d has %d replicas", g.ID, len(g.Replicas))
				}
			}
		}
		return nil
	})
}

// withChannel connects from a machine, and calls f with a channel.
func (l *lab) withChannel(from, url string, config amqp.Config, f func(*amqp.Channel) error) error {
	config.Dial = l.machineByName(from).dial
	conn, err := amqp.DialConfig(url, config)
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	return f(ch)
}

// login returns the error of a connection attempt from a machine.
func (l *lab) login(from, url string) error {
	return l.withChannel(from, url, amqp.Config{}, func(*amqp.Channel) error { return nil })
}

// publishTo declares a durable queue and publishes a batch of numbered messages, with confirms.
func publishTo(queue string) func(*amqp.Channel) error {
	return func(ch *amqp.Channel) error {
		if _, err := ch.QueueDeclare(queue, true, false, false, false, nil); err != nil {
			return err
		}
		if err := ch.Confirm(false); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		for i := range batchSize {
			confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(strconv.Itoa(i))})
			if err != nil {
				return err
			}
			if acked, err := confirm.WaitContext(ctx); !acked {
				return errors.Join(fmt.Errorf("message %d to %s was not confirmed", i, queue), err)
			}
		}
		return nil
	}
}

// checkSingleBatch checks that a queue holds exactly one batch, in order. The messages stay in the queue.
func checkSingleBatch(queue string) func(*amqp.Channel) error {
	return func(ch *amqp.Channel) error {
		for i := 0; ; i++ {
			message, ok, err := ch.Get(queue, false)
			switch {
			case err != nil:
				return err
			case !ok && i == batchSize:
				return nil
			case !ok:
				return fmt.Errorf("%s has %d messages, want %d", queue, i, batchSize)
			case string(message.Body) != strconv.Itoa(i):
				return fmt.Errorf("message %d of %s is %q", i, queue, message.Body)
			}
		}
	}
}

func (l *lab) publish(node, url, queue string) {
	l.t.Helper()
	l.must(l.withChannel(node, url, amqp.Config{}, publishTo(queue)))
}

func (l *lab) wantMessages(node, url, queue string) {
	l.t.Helper()
	l.eventually(func() error { return l.withChannel(node, url, amqp.Config{}, checkSingleBatch(queue)) })
}

// wantError asserts that an action has failed, as the manual documents.
func (l *lab) wantError(action string, err error) {
	l.t.Helper()
	if err == nil {
		l.t.Fatalf("%s succeeded, but should fail", action)
	}
}

func (l *lab) awaitScript(name, script string) {
	l.t.Helper()
	l.eventually(func() error {
		_, err := l.machineByName(name).run(script, nil)
		return err
	})
}
