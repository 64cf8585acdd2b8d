package api

import (
	"fmt"
	"testing"
)

func TestCodeOutranksText(t *testing.T) {
	err := fmt.Errorf("node1: %w", NotReady(CodeOther, "cannot open '"+Passive+"'"))
	if got := ReadinessOf(err); got != CodeOther {
		t.Errorf("got the code %q, want %q", got, CodeOther)
	}

	m := Member{Alarm: "low on memory; the largest queue is 'disk'", MemoryAlarm: true}
	if got := m.AlarmResource(); got != "memory" {
		t.Errorf("AlarmResource() = %q, want memory", got)
	}
}
