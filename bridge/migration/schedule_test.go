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

	"warren/management/api"
	"warren/test/sim/linktest"
)

var seeds = flag.Uint64("seeds", 10, "the number of schedules in TestShovelSchedules and TestPolicySchedules")

// shovelModel models a shovel from the stream "events" to the queue "orders". It tracks which of the messages
// in Warren's stream the shovel must forward.
type shovelModel struct {
	pair
	random *rand.Rand

	defined     bool // RabbitMQ has the shovel
	refusing    bool // Warren refuses connections
	known       bool // Warren has listed the shovel
	mustForward bool // Warren knew the shovel before it had the stream, or the shovel has run
	published   []string
	required    []string
}

func (m *shovelModel) hasStream() bool { return exists(m.new, "/api/queues/%2F/events") }

func (m *shovelModel) observe() {
	running := exists(m.new, shovelPath)
	m.known = m.known || running || len(m.status().PausedLinks) > 0
	m.mustForward = m.mustForward || running || m.known && !m.hasStream()
}

func (m *shovelModel) define() {
	m.defined = true
	m.old.SetParameter("shovel", "s", linktest.Object{
		"src-uri": "amqp://", "src-queue": "events", "src-predeclared": true, "dest-uri": "amqp://", "dest-queue": "orders",
		"src-prefetch-count": 1 + m.random.IntN(10), "reconnect-delay": 1 + m.random.IntN(10),
	})
}

func (m *shovelModel) undefine() {
	if m.defined {
		m.defined = false
		m.old.ClearParameter("shovel", "s")
	}
}

func (m *shovelModel) declare(c *linktest.Cluster) {
	c.DeclareQueue("events", amqp.Table{"x-queue-type": "stream"})
}

func (m *shovelModel) publish() {
	if !m.hasStream() {
		return
	}
	body := fmt.Sprint(len(m.published))
	if m.refusing {
		m.limit("max-connections", -1)
		defer m.limit("max-connections", 0)
	}
	m.new.Publish("", "events", body)
	if m.published = append(m.published, body); m.mustForward {
		m.required = append(m.required, body)
	}
}

func (m *shovelModel) limit(name string, value int) {
	m.new.Do(http.MethodPut, "/api/vhost-limits/%2F/"+name, linktest.Object{"value": value}, nil)
}

func (m *shovelModel) liftLimits() {
	m.refusing = false
	m.limit("max-connections", -1)
	m.limit("max-queues", -1)
}

func (m *shovelModel) wait() { <-time.After(time.Duration(m.random.IntN(4000)) * time.Millisecond) }

func (p pair) crashWarren() {
	p.new.Kill(p.new.Node(0))()
	if err := p.new.Heal(); err != nil {
		p.t.Fatal(err)
	}
}

func (m *shovelModel) step() {
	steps := []struct {
		name string
		do   func()
	}{
		{"set or edit the shovel", m.define}, {"set or edit the shovel", m.define}, {"delete the shovel", m.undefine},
		{"declare the stream on RabbitMQ", func() { m.declare(m.old) }},
		{"declare the stream on Warren", func() { m.liftLimits(); m.declare(m.new) }},
		{"refuse connections", func() { m.refusing = true; m.limit("max-connections", 0) }},
		{"refuse queues", func() { m.limit("max-queues", 1) }}, {"lift the limits", m.liftLimits},
		{"publish", m.publish}, {"publish", m.publish}, {"wait", m.wait}, {"wait", m.wait}, {"wait", m.wait},
		{"partition the brokers", func() { defer m.new.Cut(m.old)(); m.wait() }},
		{"crash Warren", m.crashWarren},
	}
	s := steps[m.random.IntN(len(steps))]
	m.t.Log(s.name)
	s.do()
	m.observe()
}

// For any order of edits, failed imports and crashes, a shovel forwards exactly once each message that is
// published after it first ran. If Warren knew the shovel before it had the stream, the shovel forwards all
// messages.
func TestShovelSchedules(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			run(t, func(p pair) {
				m := &shovelModel{pair: p, random: rand.New(rand.NewPCG(seed, 0))}
				p.do("start", p.source)
				p.do("switch", api.MigrationSelection{})
				for range 25 {
					m.step()
				}
				m.liftLimits()
				if !m.known {
					m.define()
					p.new.Await("Warren to list the shovel", func() bool { m.observe(); return m.known })
				}
				m.declare(p.new)
				m.publish()
				m.undefine()
				p.new.Await("the migration to finish", func() bool {
					status, _ := p.new.Request(http.MethodPost, api.MigrationPath+"/finish", nil)
					return status == http.StatusOK
				})
				m.observe()
				m.publish()
				var got []string
				p.new.Await("the last message", func() bool {
					got = append(got, linktest.Bodies(p.new.Drain("orders", 0))...)
					return slices.Contains(got, m.published[len(m.published)-1])
				})
				if len(got) < len(m.required) || len(got) > len(m.published) || !slices.Equal(got, m.published[len(m.published)-len(got):]) {
					t.Errorf("the shovel forwarded %q, want a suffix of %q that includes %q", got, m.published, m.required)
				}
			})
		})
	}
}

// policyModel edits the policies of one broker, while the other broker has a backlog in each queue.
type policyModel struct {
	pair
	random *rand.Rand
	edited *linktest.Cluster
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func (m *policyModel) path() string {
	return "/api/" + pick(m.random, "policies", "policies", "operator-policies") + "/%2F/" + pick(m.random, "all", "orders", "a", "z")
}

func (m *policyModel) set() {
	definition := pick(m.random,
		linktest.Object{"max-length": 1}, linktest.Object{"max-length": 1000}, linktest.Object{"message-ttl": 1000},
		linktest.Object{"max-length-bytes": 3}, linktest.Object{"max-length": 1, "overflow": "reject-publish"},
		linktest.Object{"dead-letter-exchange": "amq.fanout"}, linktest.Object{"ha-mode": "all"}, linktest.Object{"delivery-limit": 50})
	m.edited.Request(http.MethodPut, m.path(), linktest.Object{ // an operator policy refuses some of the keys
		"pattern": pick(m.random, "^[^w]", "^orders", "^orders$", "quorum$", "^logs$"), "priority": m.random.IntN(3),
		"apply-to": pick(m.random, "all", "queues", "classic_queues", "quorum_queues"), "definition": definition,
	})
}

func (m *policyModel) wait() { <-time.After(time.Duration(m.random.IntN(6000)) * time.Millisecond) }

func (m *policyModel) step() {
	pick(m.random, m.set, m.set, m.set, m.wait, m.wait, m.crashWarren,
		func() { m.edited.Request(http.MethodDelete, m.path(), nil) },
		func() { defer m.new.Cut(m.old)(); m.set(); m.set() },
		func() { m.edited.DeclareQueue(pick(m.random, "logs", "orders.new"), nil) },
		func() {
			m.new.Request(http.MethodPost, api.MigrationPath+"/back", api.MigrationSelection{Queues: []string{"idle"}})
		},
	)()
}

// No edit of one broker's policies discards a message that the other broker holds.
func TestPolicySchedules(t *testing.T) {
	queues := []string{"orders", "orders.quorum"}
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			run(t, func(p pair) {
				m, holder := &policyModel{p, rand.New(rand.NewPCG(seed, 0)), p.new}, p.old
				p.old.DeclareQueue("idle", nil)
				p.old.DeclareQueue("orders.quorum", amqp.Table{"x-queue-type": "quorum"})
				p.setPolicyWithPriority(p.old, "orders", "^orders", 1, linktest.Object{"dead-letter-exchange": "amq.fanout"})
				p.setPolicyWithPriority(p.old, "all", "^[^w]", 0, linktest.Object{"max-length": 1})
				p.do("start", p.source)
				if seed%2 == 0 {
					p.do("switch", api.MigrationSelection{})
					m.edited, holder = p.old, p.new
				}
				for _, queue := range queues {
					holder.Publish("", queue, linktest.Numbered(20)...)
				}
				for range 25 {
					m.step()
				}
				<-time.After(10 * time.Second)
				for _, queue := range queues {
					if n := holder.Ready(queue); n != 20 {
						t.Errorf("%s has %d of 20 messages", queue, n)
					}
				}
			})
		})
	}
}
