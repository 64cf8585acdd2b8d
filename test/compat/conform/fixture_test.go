package conform

import (
	"crypto/rand"
	"encoding/hex"
	"hash/fnv"
	"os"
	"slices"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
)

// unsupportedFeatures lists the features that Warren lacks, as named in calls to newFixture. Their tests are
// skipped on Warren only.
var unsupportedFeatures = []string{}

// fixture holds the resource names, connections and cleanup of one test.
type fixture struct {
	*testing.T
	id        string // suffix of all resource names
	nextNode  int    // counter that selects the node for the next connection
	queues    []string
	exchanges []string
}

// newFixture marks t as parallel and returns its fixture. source cites the specification of the behavior, and
// feature names any entries in unsupportedFeatures that it depends on.
func newFixture(t *testing.T, source string, feature ...string) *fixture {
	t.Helper()
	longtest.Require(t, "needs a broker")
	t.Attr("source", source)
	for _, f := range feature {
		if onWarren() && slices.Contains(unsupportedFeatures, f) {
			t.Skipf("Warren has no %s yet", f)
		}
	}
	t.Parallel()
	c := &fixture{T: t, id: uniqueID()}
	hash := fnv.New32()
	hash.Write([]byte(t.Name()))
	c.nextNode = int(hash.Sum32() % 1024) // spread the tests' first connections over the nodes
	t.Cleanup(c.cleanup)
	return c
}

// uniqueID returns a random suffix that is unique across tests and runs.
func uniqueID() string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// name returns a resource name that is private to this test.
func (c *fixture) name(what string) string { return "conform-" + what + "-" + c.id }

// nextAddress returns the node addresses in round-robin order.
func (c *fixture) nextAddress() string {
	all := addresses()
	c.nextNode++
	return all[c.nextNode%len(all)]
}

// cleanup deletes the declared queues and exchanges.
func (c *fixture) cleanup() {
	if len(c.queues)+len(c.exchanges) == 0 {
		return
	}
	conn, err := amqp.Dial(c.nextAddress())
	if err != nil {
		c.Errorf("clean up: %v", err)
		return
	}
	defer conn.Close()
	remove := func(what, name string, del func(*amqp.Channel) error) {
		ch, err := conn.Channel()
		if err == nil {
			err = del(ch)
		}
		if err != nil {
			c.Errorf("delete %s %s: %v", what, name, err)
		}
	}
	for _, name := range c.queues {
		remove("queue", name, func(ch *amqp.Channel) error { _, err := ch.QueueDelete(name, false, false, false); return err })
	}
	for _, name := range c.exchanges {
		remove("exchange", name, func(ch *amqp.Channel) error { return ch.ExchangeDelete(name, false, false) })
	}
}

func onWarren() bool { return os.Getenv(productEnv) == "Warren" }

// expectedForBroker returns the expected value for the broker under test where Warren deliberately differs from
// RabbitMQ. See docs/reference/compatibility.md.
func expectedForBroker[T any](t testing.TB, rabbit, warren T, reason string) T {
	t.Helper()
	if onWarren() {
		t.Logf("differs from RabbitMQ: %s", reason)
		return warren
	}
	return rabbit
}
