package dispatch

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// sendAll is like drain, but also counts each delivery as sent.
func sendAll(q *Queue, l Live) (all []delivery) {
	for {
		seq, k, _, _, ok := q.Next(l, noLimit)
		if !ok {
			return all
		}
		q.Sent(k, 1, LinkBytes)
		all = append(all, delivery{seq: seq, k: k})
	}
}

func answers(q *Queue, exhausted bool) (all []Report) {
	q.AnswerGrants(exhausted, func(r Report) { all = append(all, r) })
	return all
}

func TestGrantIsIndependentOfSettlement(t *testing.T) {
	q, l, k := New(false), newLiveSet(10), key(1, 1)
	attach(t, q, Consumer{Key: k, Grant: Grant{Version: 1}})
	wantSeqs(t, "no grant", sendAll(q, l))
	q.SetGrant(k, Grant{Version: 2, Limit: 2})
	if got := q.Credit(); got != 2 {
		t.Errorf("credit is %d, want 2", got)
	}
	wantSeqs(t, "first grant", sendAll(q, l), 1, 2)
	l.settle(q, 1, 2)
	wantSeqs(t, "settled", sendAll(q, l))
	q.SetGrant(k, Grant{Version: 4, Limit: 3})
	q.SetGrant(k, Grant{Version: 3, Limit: 9})
	wantSeqs(t, "overtaken grant", sendAll(q, l), 3)
}

func TestGrantDoesNotLimitOtherConsumers(t *testing.T) {
	q, l, k := New(false), newLiveSet(3), key(1, 1)
	attach(t, q, Consumer{Key: k})
	q.SetGrant(k, Grant{Version: 2, Limit: 1})
	wantSeqs(t, "consumer without grants", sendAll(q, l), 1, 2, 3)
}

func TestDrainWaitsForLinkCredit(t *testing.T) {
	q, l, k := New(false), newLiveSet(LinkMessages+1), key(1, 1)
	attach(t, q, Consumer{Key: k, Grant: Grant{Version: 1, Limit: 2 * LinkMessages, Drain: true}})
	sendAll(q, l)
	if got := answers(q, false); got != nil {
		t.Fatalf("got %v while a message is ready", got)
	}
	q.AddLinkCredit(k, 10, 10)
	wantSeqs(t, "the rest", sendAll(q, l), LinkMessages+1)
	if got, want := answers(q, true), []Report{{Key: k, Version: 1, Drained: true}}; !slices.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
	l.last++
	q.SetGrant(k, Grant{Version: 1, Limit: 2 * LinkMessages, Drain: true})
	wantSeqs(t, "repeated grant", sendAll(q, l))
}

func TestInactiveConsumerDrainsAtOnce(t *testing.T) {
	q, k := New(true), key(1, 2)
	attach(t, q, Consumer{Key: key(1, 1), Prefetch: 1}, Consumer{Key: k, Grant: Grant{Version: 1, Limit: 5, Drain: true}})
	if got, want := answers(q, false), []Report{{Key: k, Version: 1, Drained: true, SingleActive: true}}; !slices.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

// TestGrantsMatchModel checks that each consumer gets exactly what its latest grant allows, that each drain is
// answered once, and that the last announcement to each consumer is true.
func TestGrantsMatchModel(t *testing.T) {
	type state struct {
		grant             Grant
		delivered         uint64
		announced, active bool
	}
	for seed := range uint64(200) {
		random, single := rand.New(rand.NewPCG(seed, 0)), seed%2 == 0
		q, l, consumers := New(single), newLiveSet(0), map[Key]*state{}
		ready := 0
		for range 200 {
			k := key(1, 1+random.IntN(4))
			switch c, op := consumers[k], random.IntN(8); {
			case c == nil:
				consumers[k] = &state{grant: Grant{Version: 1}}
				attach(t, q, Consumer{Key: k, Priority: random.Int32N(2), Grant: Grant{Version: 1}})
			case op == 0:
				q.Detach(k, true)
				delete(consumers, k)
			case op == 1: // a resume
				attach(t, q, Consumer{Key: k, Priority: q.holders[q.byKey[k]].Priority, Grant: c.grant, Delivered: c.delivered})
			case op <= 3:
				l.last, ready = l.last+3, ready+3
			default:
				c.grant = Grant{Version: c.grant.Version + 1, Limit: c.delivered + random.Uint64N(5), Drain: op == 4}
				q.SetGrant(k, c.grant)
			}
			if random.IntN(3) == 0 {
				continue // several changes may precede a dispatch
			}
			q.AnnounceActivity(func(r Report) { consumers[r.Key].announced, consumers[r.Key].active = true, r.Active })
			for _, d := range sendAll(q, l) {
				c := consumers[d.k]
				if c.delivered++; c.delivered > c.grant.Limit || single && !c.active {
					t.Fatalf("seed %d: delivery to %v in state %+v", seed, d.k, c)
				}
				l.settle(q, d.seq)
				ready--
			}
			for _, r := range answers(q, ready == 0) {
				c := consumers[r.Key]
				if !c.grant.Drain || r.Version != c.grant.Version {
					t.Fatalf("seed %d: report %+v in state %+v", seed, r, c)
				}
				if ready > 0 && c.delivered < c.grant.Limit && (c.active || !single) {
					t.Fatalf("seed %d: %v is drained while it may take a ready message", seed, r.Key)
				}
				c.grant.Drain, c.grant.Limit = false, c.delivered
			}
			active, _ := q.Active()
			for k, c := range consumers {
				if c.grant.Drain || c.announced != single || c.active != (k == active) || ready > 0 && c.delivered < c.grant.Limit && (c.active || !single) {
					t.Fatalf("seed %d: %v is left in state %+v with %d ready messages", seed, k, c, ready)
				}
			}
		}
	}
}
