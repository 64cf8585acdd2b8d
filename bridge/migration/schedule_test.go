package migration_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/test/sim/linktest"
)

var seeds = flag.Uint64("seeds", 10, "the number of schedules in TestShovelSchedules and TestPolicySchedules")

// seedCount returns the number of schedules to run.
func seedCount() uint64 {
	if !longtest.Enabled() {
		return 1
	}
	return *seeds
}

// shovelModel models a shovel from the stream "events" to the queue "orders". It tracks which of the messages
// in Warren's stream the shovel must forward.
type shovelModel struct {
	brokerPair
	random *rand.Rand

	definedInRabbitMQ  bool
	refusesConnections bool // Warren's connection limit is 0
	listedByWarren     bool // Warren has listed the shovel, as paused or running
	mustForward        bool // Warren knew the shovel before it had the stream, or the shovel has run
	publishedBodies    []string
	requiredBodies     []string
}

func (m *shovelModel) hasStream() bool { return exists(m.warren, "/api/queues/%2F/events") }

func (m *shovelModel) updateExpectations() {
	running := exists(m.warren, shovelPath)
	m.listedByWarren = m.listedByWarren || running || len(m.status().PausedLinks) > 0
	m.mustForward = m.mustForward || running || m.listedByWarren && !m.hasStream()
}

func (m *shovelModel) defineShovel() {
	m.definedInRabbitMQ = true
	m.rabbit.SetParameter("shovel", "s", linktest.Object{
		"src-uri": "amqp://", "src-queue": "events", "src-predeclared": true, "dest-uri": "amqp://", "dest-queue": "orders",
		"src-prefetch-count": 1 + m.random.IntN(10), "reconnect-delay": 1 + m.random.IntN(10),
	})
}

func (m *shovelModel) deleteShovel() {
	if m.definedInRabbitMQ {
		m.definedInRabbitMQ = false
		m.rabbit.ClearParameter("shovel", "s")
	}
}

func (m *shovelModel) declareStream(c *linktest.Cluster) {
	c.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
}

func (m *shovelModel) publish() {
	if !m.hasStream() {
		return
	}
	body := fmt.Sprint(len(m.publishedBodies))
	if m.refusesConnections {
		m.setVHostLimit("max-connections", -1)
		defer m.setVHostLimit("max-connections", 0)
	}
	m.warren.Publish("", "events", body)
	if m.publishedBodies = append(m.publishedBodies, body); m.mustForward {
		m.requiredBodies = append(m.requiredBodies, body)
	}
}

func (m *shovelModel) setVHostLimit(name string, value int) {
	m.warren.Do(http.MethodPut, "/api/vhost-limits/%2F/"+name, linktest.Object{"value": value}, nil)
}

func (m *shovelModel) liftLimits() {
	m.refusesConnections = false
	m.setVHostLimit("max-connections", -1)
	m.setVHostLimit("max-queues", -1)
}

func (m *shovelModel) sleepRandomly() {
	<-time.After(time.Duration(m.random.IntN(4000)) * time.Millisecond)
}

func (p brokerPair) crashWarren() {
	p.warren.Kill(p.warren.Node(0))()
	if err := p.warren.Heal(); err != nil {
		p.t.Fatal(err)
	}
}

func (m *shovelModel) runRandomStep() {
	steps := []struct {
		name string
		do   func()
	}{
		{"set or edit the shovel", m.defineShovel}, {"set or edit the shovel", m.defineShovel}, {"delete the shovel", m.deleteShovel},
		{"declare the stream on RabbitMQ", func() { m.declareStream(m.rabbit) }},
		{"declare the stream on Warren", func() { m.liftLimits(); m.declareStream(m.warren) }},
		{"refuse connections", func() { m.refusesConnections = true; m.setVHostLimit("max-connections", 0) }},
		{"refuse queues", func() { m.setVHostLimit("max-queues", 1) }}, {"lift the limits", m.liftLimits},
		{"publish", m.publish}, {"publish", m.publish}, {"wait", m.sleepRandomly}, {"wait", m.sleepRandomly}, {"wait", m.sleepRandomly},
		{"partition the brokers", func() { defer m.warren.Cut(m.rabbit)(); m.sleepRandomly() }},
		{"crash Warren", m.crashWarren},
	}
	s := steps[m.random.IntN(len(steps))]
	m.t.Log(s.name)
	s.do()
	m.updateExpectations()
}

// For any order of edits, failed imports and crashes, a shovel forwards exactly once each message that is
// published after it first ran. If Warren knew the shovel before it had the stream, the shovel forwards all
// messages.
func TestShovelSchedules(t *testing.T) {
	for seed := range seedCount() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				m := &shovelModel{brokerPair: p, random: rand.New(rand.NewPCG(seed, 0))}
				p.migrate("start", p.source)
				p.migrate("switch", api.MigrationSelection{})
				for range 25 {
					m.runRandomStep()
				}
				m.liftLimits()
				if !m.listedByWarren {
					m.defineShovel()
					p.warren.Await("Warren to list the shovel", func() bool { m.updateExpectations(); return m.listedByWarren })
				}
				m.declareStream(p.warren)
				m.publish()
				m.deleteShovel()
				p.warren.Await("the migration to finish", func() bool {
					status, _ := p.warren.Request(http.MethodPost, api.MigrationPath+"/finish", nil)
					return status == http.StatusOK
				})
				m.updateExpectations()
				m.publish()
				var got []string
				p.warren.Await("the last message", func() bool {
					got = append(got, linktest.Bodies(p.warren.Drain("orders", 0))...)
					return slices.Contains(got, m.publishedBodies[len(m.publishedBodies)-1])
				})
				if len(got) < len(m.requiredBodies) || len(got) > len(m.publishedBodies) || !slices.Equal(got, m.publishedBodies[len(m.publishedBodies)-len(got):]) {
					t.Errorf("the shovel forwarded %q, want a suffix of %q that includes %q", got, m.publishedBodies, m.requiredBodies)
				}
			})
		})
	}
}

// policyModel edits the policies of one broker, while the other broker has a backlog in each queue.
type policyModel struct {
	brokerPair
	random       *rand.Rand
	editedBroker *linktest.Cluster
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func (m *policyModel) randomPolicyPath() string {
	return "/api/" + pick(m.random, "policies", "policies", "operator-policies") + "/%2F/" + pick(m.random, "all", "orders", "a", "z")
}

func (m *policyModel) setRandomPolicy() {
	definition := pick(m.random,
		linktest.Object{"max-length": 1}, linktest.Object{"max-length": 1000}, linktest.Object{"message-ttl": 1000},
		linktest.Object{"max-length-bytes": 3}, linktest.Object{"max-length": 1, "overflow": "reject-publish"},
		linktest.Object{"dead-letter-exchange": "amq.fanout"}, linktest.Object{"ha-mode": "all"}, linktest.Object{"delivery-limit": 50})
	m.editedBroker.Request(http.MethodPut, m.randomPolicyPath(), linktest.Object{ // an operator policy refuses some of the keys
		"pattern": pick(m.random, "^[^w]", "^orders", "^orders$", "quorum$", "^logs$"), "priority": m.random.IntN(3),
		"apply-to": pick(m.random, "all", "queues", "classic_queues", "quorum_queues"), "definition": definition,
	})
}

func (m *policyModel) sleepRandomly() {
	<-time.After(time.Duration(m.random.IntN(6000)) * time.Millisecond)
}

func (m *policyModel) runRandomStep() {
	pick(m.random, m.setRandomPolicy, m.setRandomPolicy, m.setRandomPolicy, m.sleepRandomly, m.sleepRandomly, m.crashWarren,
		func() { m.editedBroker.Request(http.MethodDelete, m.randomPolicyPath(), nil) },
		func() { defer m.warren.Cut(m.rabbit)(); m.setRandomPolicy(); m.setRandomPolicy() },
		func() { m.editedBroker.DeclareQueue(pick(m.random, "logs", "orders.new"), nil) },
		func() {
			m.warren.Request(http.MethodPost, api.MigrationPath+"/back", api.MigrationSelection{Queues: []string{"idle"}})
		},
	)()
}

// No edit of one broker's policies discards a message that the other broker holds.
func TestPolicySchedules(t *testing.T) {
	queues := []string{"orders", "orders.quorum"}
	for seed := range seedCount() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withBrokers(t, func(p brokerPair) {
				m, backlogBroker := &policyModel{p, rand.New(rand.NewPCG(seed, 0)), p.warren}, p.rabbit
				p.rabbit.DeclareQueue("idle", nil)
				p.rabbit.DeclareQueue("orders.quorum", amqp.Table{"x-queue-type": "quorum"})
				p.setPolicyWithPriority(p.rabbit, "orders", "^orders", 1, linktest.Object{"dead-letter-exchange": "amq.fanout"})
				p.setPolicyWithPriority(p.rabbit, "all", "^[^w]", 0, linktest.Object{"max-length": 1})
				p.migrate("start", p.source)
				if seed%2 == 0 {
					p.migrate("switch", api.MigrationSelection{})
					m.editedBroker, backlogBroker = p.rabbit, p.warren
				}
				for _, queue := range queues {
					backlogBroker.Publish("", queue, linktest.Numbered(20)...)
				}
				for range 25 {
					m.runRandomStep()
				}
				<-time.After(10 * time.Second)
				for _, queue := range queues {
					if n := backlogBroker.Ready(queue); n != 20 {
						t.Errorf("%s has %d of 20 messages", queue, n)
					}
				}
			})
		})
	}
}
