package command_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warren/management/api"
	"warren/management/link"
	"warren/management/managementtest"
)

func TestShovelSetListDelete(t *testing.T) {
	n := &managementtest.Node{}
	n.Bootstrap()
	if _, err := n.Execute(t.Context(), "set_parameter", "shovel", "s", `{"src-uri": amqp://u:s3cret@a}`); err == nil || strings.Contains(err.Error(), "s3cret") {
		t.Errorf("invalid JSON: error = %v, want an error that omits the password", err)
	}
	for _, removeCommand := range [][]string{{"delete_shovel", "s"}, {"clear_parameter", "shovel", "s"}} {
		n.Do(t, "set_parameter", "shovel", "s", `{"src-uri": "amqp://u:s3cret@a"}`)
		if got := fmt.Sprint(n.Do(t, "list_parameters").Rows); got != `[map[component:shovel name:s value:{"src-uri":"amqp://u:s3cret@a"}]]` {
			t.Errorf("list_parameters = %s, want the shovel with its full URI", got)
		}
		if got := fmt.Sprint(n.Do(t, "list_parameters", "--redact=true").Rows); strings.Contains(got, "s3cret") {
			t.Errorf("list_parameters --redact = %s, want no password", got)
		}
		n.Do(t, removeCommand[0], removeCommand[1:]...)
		if _, err := n.Execute(t.Context(), removeCommand[0], removeCommand[1:]...); err == nil {
			t.Errorf("second %s succeeded, want an error", removeCommand[0])
		}
	}
}

func TestRestartFederationLinkByID(t *testing.T) {
	n := &managementtest.Node{}
	n.Bootstrap()
	failedID := api.LinkID{Kind: link.ExchangeFederation, VHost: "/", Name: "x", Upstream: "b"}
	n.Links.All = []api.LinkStatus{
		{ID: api.LinkID{Kind: link.Shovel, VHost: "/", Name: "s"}, State: api.LinkTerminated},
		{ID: api.LinkID{Kind: link.ExchangeFederation, VHost: "/", Name: "x", Upstream: "a"}, State: api.LinkRunning},
		{ID: failedID, State: api.LinkTerminated},
	}
	rows := n.Do(t, "federation_status", "--only-down=true").Rows
	if len(rows) != 1 {
		t.Fatalf("rows = %v, want one row", rows)
	}
	n.Do(t, "restart_federation_link", rows[0]["id"].(string))
	if !slices.Equal(n.Links.Restarted, []api.LinkID{failedID}) {
		t.Errorf("restarted links = %v, want only the failed link", n.Links.Restarted)
	}
}
