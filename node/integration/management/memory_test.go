package management

import (
	"slices"
	"strings"
	"testing"

	"warren/internal/budget"
	"warren/management/api"
	"warren/node/nodetest"
)

func TestMemoryBreakdownByOwner(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		const bodyBytes = 100_000
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := n.Channel()
		nodetest.Declare(t, ch, "durable")
		if _, err := ch.QueueDeclare("transient", false, false, true, false, nil); err != nil {
			t.Fatal(err)
		}
		nodetest.Publish(t, ch, "durable", strings.Repeat("x", bodyBytes))
		nodetest.Publish(t, ch, "transient", strings.Repeat("x", 2*bodyBytes))
		f, got := n.Reporter.OwnFigures(), map[string]uint64{}
		for _, o := range f.MemoryOwners() {
			got[o.Name] = o.Bytes
		}
		for owner, bodies := range map[string]uint64{"bodies": 1, "log_cache": 1, "transient_bodies": 2, "outboxes": 0} {
			if got[owner]/bodyBytes != bodies {
				t.Errorf("%s has %d bytes, want about %d", owner, got[owner], bodies*bodyBytes)
			}
		}
		if got["connections"] == 0 {
			t.Error("connections use 0 bytes, want the size of their buffers")
		}
	})
}

func TestBudgetReportedByAccount(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		links := n.Alarm.Budget.Account(budget.Links)
		links.Add(1234)
		want := api.BudgetAccount{Holder: "links", Used: 1234, Limit: links.Limit()}
		status, err := n.Reporter.Status(t.Context(), 0)
		if err != nil || !slices.Contains(status.Budget, want) {
			t.Errorf("the status has %+v, %v, want %+v among them", status.Budget, err, want)
		}
		if got := n.Reporter.Info().Budget; !slices.Contains(got, want) {
			t.Errorf("the node info has %+v, want %+v among them", got, want)
		}
	})
}
