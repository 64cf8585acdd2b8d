package arguments

import (
	"testing"

	"warren/fsm/meta"
	"warren/fsm/queue"
)

func TestRank(t *testing.T) {
	plain := Priorities{}
	upTo3 := prioritiesOf(&meta.Queue{Args: args("x-max-priority", int32(3))})
	quorum := prioritiesOf(&meta.Queue{Args: args("x-queue-type", "quorum")})
	for _, c := range []struct {
		name            string
		r               Priorities
		flags, priority uint8
		want            uint16
	}{
		{"priorities disabled", plain, queue.ExplicitPriority, 9, 0},
		{"default is 0", upTo3, 0, 0, 3},
		{"the lowest", upTo3, queue.ExplicitPriority, 0, 3},
		{"the highest", upTo3, queue.ExplicitPriority, 3, 0},
		{"clamped to the highest", upTo3, queue.ExplicitPriority, 200, 0},
		{"older version without the flag", upTo3, 0, 2, 1},
		{"quorum, default is 4", quorum, queue.Persistent, 0, 27},
		{"quorum, explicit 4", quorum, queue.ExplicitPriority, 4, 27},
		{"quorum, explicit 0", quorum, queue.ExplicitPriority, 0, 31},
		{"quorum, above the highest", quorum, queue.ExplicitPriority, 255, 0},
		{"quorum with x-max-priority", prioritiesOf(&meta.Queue{Args: args("x-queue-type", "quorum", "x-max-priority", int32(3))}), 0, 0, 3},
		{"classic", prioritiesOf(&meta.Queue{Args: args("x-queue-type", "classic")}), queue.ExplicitPriority, 9, 0},
		{"x-max-priority 0", prioritiesOf(&meta.Queue{Args: args("x-max-priority", int32(0))}), queue.ExplicitPriority, 9, 0},
	} {
		if got := c.r.Rank(c.flags, c.priority); got != c.want {
			t.Errorf("%s: rank %d, want %d", c.name, got, c.want)
		}
	}
}
