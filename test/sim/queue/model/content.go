package model

import (
	"fmt"
	"slices"
	"time"

	"warren/test/sim/queue/history"
)

// The reasons of the x-death header.
const (
	reasonRejected      = "rejected"
	reasonExpired       = "expired"
	reasonMaxLength     = "maxlen"
	reasonDeliveryLimit = "delivery_limit"
)

// content holds the message properties that affect routing or change during dead-lettering.
type content struct {
	key, cc, bcc, colour string
	ttl                  time.Duration // per-message TTL; 0 for none
	delayed              bool          // a delayed exchange would hold it
	noHistory            bool          // a history exchange would not store it
	deaths               []death       // latest first
	// moved is set if an operator has moved the message since it was last dead-lettered. The next
	// dead-lettering then starts a new x-death list.
	moved bool
}

type death struct {
	history.Death
	key string // the routing key at the first death with this queue and reason
}

func contentOf(m *history.Message) content {
	return content{
		key: m.Key, cc: m.CC, bcc: m.BCC, colour: m.Colour,
		ttl: milliseconds(int64(m.TTLMs)), delayed: m.DelayMs > 0, noHistory: m.NoHistory,
	}
}

func (c content) keys() []string {
	return slices.DeleteFunc([]string{c.key, c.cc, c.bcc}, func(key string) bool { return key == "" })
}

// deathHeader returns the x-death header as a comparable value.
func (c content) deathHeader() string {
	var deaths []history.Death
	for _, d := range c.deaths {
		deaths = append(deaths, d.Death)
	}
	return formatDeaths(deaths)
}

func formatDeaths(deaths []history.Death) string {
	if len(deaths) == 0 {
		return ""
	}
	return fmt.Sprint(deaths)
}

// deadLetter returns the content after it is dead-lettered from a queue with the given setting.
func (c content) deadLetter(queue, reason string, s setting) content {
	latest := death{history.Death{Queue: queue, Reason: reason}, c.key}
	var otherDeaths []death
	for _, d := range c.deaths {
		switch {
		case c.moved:
		case d.Queue == queue && d.Reason == reason:
			latest = d
		default:
			otherDeaths = append(otherDeaths, d)
		}
	}
	latest.Count++
	c.deaths, c.moved, c.ttl = append([]death{latest}, otherDeaths...), false, 0
	if key, ok := s.Text("x-dead-letter-routing-key"); ok {
		c.key, c.cc, c.bcc = key, "", ""
	}
	return c
}

// wouldCycle reports whether routing the dead letter to queue would form a cycle: the message was in that
// queue before, and no client has rejected it since.
func (c content) wouldCycle(queue string) bool {
	for _, d := range c.deaths {
		if d.Reason == reasonRejected {
			return false
		}
		if d.Queue == queue {
			return true
		}
	}
	return false
}
