package migration

import (
	"errors"
	"testing"

	"warren/mq"
)

func TestALedgerIsPlacedOnTheNodeOfItsConnection(t *testing.T) {
	for _, c := range []struct {
		queue      location
		locator    string // the node that RabbitMQ chooses for a new queue
		inUse      bool   // a ledger with a manifest is on that node
		direct     bool
		wantLedger bool
	}{
		{location{"classic", "a"}, "a", false, true, true},
		{location{"quorum", "b"}, "a", false, true, true},
		{location{"classic", "a"}, "b", false, true, true},
		{location{"quorum", "a"}, "b", false, true, true},
		{location{"quorum", "a"}, "b", true, false, true},
		{location{"classic", "b"}, "a", false, false, false}, // a connection to b has to declare it
	} {
		queues := map[string]location{"orders": c.queue}
		if c.inUse {
			queues["ledger"] = location{"classic", c.locator}
		}
		p := placement{"orders", "ledger", func(name string) (location, error) {
			if q, ok := queues[name]; ok {
				return q, nil
			}
			return location{}, errors.New("not found")
		}}
		direct, err := p.isLocal(func(op mq.Op) error { // on node a
			switch op := op.(type) {
			case mq.QueueDelete:
				if c.inUse && op.IfEmpty {
					return mq.Errorf(mq.PreconditionFailed, "not empty")
				}
				delete(queues, op.Name)
			case mq.QueueDeclare:
				_, exists := queues[op.Name]
				switch locator, _ := op.Args.String("x-queue-leader-locator"); {
				case exists:
				case op.Passive:
					return mq.Errorf(mq.NotFound, "no queue")
				case op.Exclusive || locator == "client-local":
					queues[op.Name] = location{"classic", "a"}
				default:
					queues[op.Name] = location{"classic", c.locator}
				}
			}
			return nil
		})
		if _, ledger := queues["ledger"]; err != nil || direct != c.direct || ledger != c.wantLedger {
			t.Errorf("%+v: got direct %v, ledger %v, error %v", c, direct, ledger, err)
		}
	}
}
