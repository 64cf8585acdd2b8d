package node

import (
	"slices"
	"strings"
	"testing"

	"warren/internal/budget"
	"warren/management/api"
)

func TestMemoryBreakdownByOwner(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		const bodyBytes = 100_000
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		ch := n.channel()
		declare(t, ch, "durable")
		if _, err := ch.QueueDeclare("transient", false, false, true, false, nil); err != nil {
			t.Fatal(err)
		}
		publish(t, ch, "durable", strings.Repeat("x", bodyBytes))
		publish(t, ch, "transient", strings.Repeat("x", 2*bodyBytes))
		f, got := n.reporter.OwnFigures(), map[string]uint64{}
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
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		links := n.alarm.Budget.Account(budget.Links)
		links.Add(1234)
		want := api.BudgetAccount{Holder: "links", Used: 1234, Limit: links.Limit()}
		status, err := n.reporter.Status(t.Context(), 0)
		if err != nil || !slices.Contains(status.Budget, want) {
			t.Errorf("the status has %+v, %v, want %+v among them", status.Budget, err, want)
		}
		if got := n.reporter.Info().Budget; !slices.Contains(got, want) {
			t.Errorf("the node info has %+v, want %+v among them", got, want)
		}
	})
}
