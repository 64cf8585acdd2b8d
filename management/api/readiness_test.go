package api

import (
	"errors"
	"fmt"
	"testing"

	"warren/mq"
)

func TestCodeOutranksText(t *testing.T) {
	err := fmt.Errorf("node1: %w", NotReady(CodeOther, "cannot open '"+Passive+"'"))
	if got := ReadinessOf(err); got != CodeOther || IsPassiveError(err) {
		t.Errorf("got the code %q and passive = %v, want %q and false", got, IsPassiveError(err), CodeOther)
	}

	m := Member{Alarm: "low on memory; the largest queue is 'disk'", MemoryAlarm: true}
	if got := m.AlarmResource(); got != "memory" {
		t.Errorf("AlarmResource() = %q, want memory", got)
	}
}

func TestReasonsOfOlderNodes(t *testing.T) {
	for reason, want := range map[string]ReadinessCode{
		"":                      "",
		"group 0 has no leader": CodeOther,
		"the cluster has not formed yet: found 1 of 3 initial nodes, including this one; see the node's log": CodeAwaitingPeers,
		"this node has not joined a cluster yet: it has reached no member; see the node's log":               CodeAwaitingPeers,
		"the cluster has not formed yet: it is electing its first leader; see the node's log":                CodeNewNode,
		"this node has not joined the cluster yet: it is copying the metadata; see the node's log":           CodeNewNode,
		"the cluster has not formed yet, or the metadata group has no leader; see the node's log":            CodeOther,
		`the node is in maintenance, until "warren ctl revive" or its restart`:                               CodeMaintenance,
		`the node refuses clients since stop_app, until "warren ctl start_app" or its restart`:               CodeAppStopped,
		"the node runs, but serves no clients in production: this cluster was promoted for a test":           CodePassive,
		"other nodes serve clients better: a memory or disk alarm blocks its publishers":                     CodeHealthierNodes,
		"the alarms of other nodes block its publishers":                                                     CodeAlarm,
	} {
		if got := (&Status{NotReady: reason}).Readiness(); got != want {
			t.Errorf("%q has the code %q, want %q", reason, got, want)
		}
	}
	if !IsPassiveError(errors.New("node1: " + Passive)) {
		t.Error("IsPassiveError does not recognize a plain text")
	}

	const text = "low on memory: 9 MiB used, the limit is 8 MiB; low on disk: 1 MiB free, the minimum is 2 MiB"
	if got, want := (&Member{Alarm: text}).Alarms(), (mq.Alarm{Memory: true, Disk: true, Text: text}); got != want {
		t.Errorf("Alarms() = %+v, want %+v", got, want)
	}
}
