package model

import (
	"testing"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func TestCheckTails(t *testing.T) {
	for want, messages := range map[Property][]history.TailMessage{
		"":         {{Position: 1}, {Position: 2}},
		Origin:     {{Message: -1}},
		Access:     {{HasBCC: true}},
		Uniqueness: {{Position: 1}, {Position: 1}},
	} {
		var got Property
		for _, v := range Check(&history.History{Tails: []*history.Tail{{Step: ops.Step{Queue: "q"}, Messages: messages}}}, Broker{}) {
			got += v.Property
		}
		if got != want {
			t.Errorf("tail %+v: violated property = %q, want %q", messages, got, want)
		}
	}
}
