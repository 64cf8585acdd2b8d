package meta

import (
	"testing"

	"warren/mq"
)

func TestFanoutQueueEndsWithItsOwnerOrExchange(t *testing.T) {
	const owner = mq.IncarnationID(2)
	for name, end := range map[string]Op{
		"owner": IncarnationEnd{Incarnation: owner}, "exchange": ExchangeDelete{VHost: "/", Name: "x"}, "vhost": VHostDelete{Name: "/"},
	} {
		s := New()
		apply := func(ops ...Op) []Result {
			results, _, err := s.Apply(s.View().Index()+1, 1, AppendEntry(nil, 1, 0, ops...))
			if err != nil {
				t.Fatal(err)
			}
			return results
		}
		apply(ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"n"}}, DefaultUser: "guest", DefaultVHost: "/"})
		apply(NodePut{ID: "n"}, IncarnationBegin{Node: "n"}, ExchangeDeclareWithQueue{ExchangeDeclare{VHost: "/", Name: "x", Type: "topic"}, RoleDelayed, 1})
		declare := FanoutDeclare{VHost: "/", Exchange: "x", Owner: owner}
		apply(declare, declare)
		restored := New()
		if err := restored.Restore(s.AppendTo(nil)); err != nil {
			t.Fatal(err)
		}
		s = restored
		queues := s.View().Exchange("/", "x").FanoutQueues()
		if len(queues) != 1 || queues[0].Role != RoleFanout || s.View().InternalQueueOf("/", "x").Role != RoleDelayed {
			t.Fatalf("the restored exchange has the fan-out queues %+v", queues)
		}
		apply(end)
		if x := s.View().Exchange("/", "x"); s.View().QueueByID(queues[0].ID) != nil || x != nil && len(x.FanoutQueues()) > 0 {
			t.Errorf("the queue outlives its %s", name)
		}
		if apply(declare)[0].Error() == nil {
			t.Errorf("a queue is declared without its %s", name)
		}
	}
}
