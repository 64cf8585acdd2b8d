package definitions_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/management/definitions"
	"warren/management/managementtest"
	"warren/mq"
)

// slowNode records whether two declarations have overlapped.
type slowNode struct {
	*managementtest.Node
	inFlight   atomic.Int32
	overlapped atomic.Bool
}

func (n *slowNode) Declare(context.Context, string, string, mq.Op) error {
	defer n.inFlight.Add(-1)
	if n.inFlight.Add(1) > 1 {
		n.overlapped.Store(true)
	}
	time.Sleep(time.Millisecond)
	return nil
}

func TestQueuesOverLimitDeclaredSequentially(t *testing.T) {
	const file = `{"queues":[{"name":"a","vhost":"/","durable":true},{"name":"b","vhost":"/","durable":true}]}`
	for limit, concurrent := range map[int]bool{2: false, 3: true} {
		simtime.Test(t, func(t *testing.T) {
			n := &slowNode{Node: &managementtest.Node{}}
			n.DeclareIn("old", 1)
			n.Apply(meta.SettingPut{Name: meta.VHostLimitsSetting("/"), Value: fmt.Sprintf(`{"max-queues":%d}`, limit)})
			if _, err := definitions.Import(t.Context(), n, []byte(file)); err != nil {
				t.Fatal(err)
			}
			if got := n.overlapped.Load(); got != concurrent {
				t.Errorf("max-queues %d: concurrent declarations %v, want %v", limit, got, concurrent)
			}
		})
	}
}
