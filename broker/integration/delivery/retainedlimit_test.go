package delivery

import (
	"errors"
	"testing"
	"time"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/broker/compacted/retained"
	"warren/internal/budget"
	"warren/mq/basic"
	"warren/mq/format"
)

func TestNewRetainedTopicsAreRefusedWithoutMemory(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		memory := budget.New(1 << 30)
		memory.Override(budget.RetainedTopics, 1)
		h := brokertest.BuildCluster(t, 1, 1, 0, func(_ int, o *broker.Options) { o.Budget = memory })
		h.AwaitLeaders(t)
		for _, step := range []struct {
			topic, payload string
			want           error
		}{
			{"b", "first", nil},
			{"a", "a new topic", retained.ErrFull},
			{"b", "a longer value of a known topic", nil},
			{"b", "", nil},
			{"a", "in the freed memory", nil},
		} {
			content := format.Encode("", step.topic, basic.Properties{}, []byte(step.payload))
			if err := h.Nodes[0].Retained.Set(t.Context(), "/", step.topic, content, 0); !errors.Is(err, step.want) {
				t.Errorf("retaining %s=%q: %v, want %v", step.topic, step.payload, err, step.want)
			}
			brokertest.AdvanceTime(time.Second)
		}
	})
}
