package migration

import (
	"context"
	"errors"
	"strings"
	"testing"

	"warren/bridge/shovel"
	"warren/fsm/meta"
	"warren/management/managementtest"
)

// crashingNode refuses all changes once it has a shovel, until it has restarted.
type crashingNode struct {
	*managementtest.Node
	restarted bool
}

func (n *crashingNode) hasShovel() bool { return n.View().Parameter("/", shovel.Component, "s") != nil }

func (n *crashingNode) AdministerAll(ctx context.Context, ops []meta.Op) (int, error) {
	if n.hasShovel() && !n.restarted {
		return 0, errors.New("crashed")
	}
	return n.Node.AdministerAll(ctx, ops)
}

func TestEditPausesShovelAfterInterruptedImport(t *testing.T) {
	n := &crashingNode{Node: &managementtest.Node{}}
	n.Bootstrap()
	poll := func(source string) error {
		remoteDefs, err := parseDefinitions([]byte(`{"vhosts":[],"parameters":[{"vhost":"/","component":"shovel","name":"s",
			"value":{"src-uri":"amqp://","dest-uri":"amqp://","dest-queue":"out",` + source + `}}]}`))
		if err == nil {
			_, err = (&Service{Metadata: n}).importChanges(t.Context(), n.View(), &state{stored: &meta.Parameter{VHost: "/"}}, remoteDefs.defs)
		}
		return err
	}
	if err := poll(`"src-exchange":"amq.fanout"`); err == nil || !n.hasShovel() {
		t.Fatalf("the first poll did not crash after the import: %v", err)
	}
	n.restarted = true
	if err := poll(`"src-queue":"in"`); err != nil || n.hasShovel() {
		t.Errorf("the former definition still runs; error: %v", err)
	}
}

// vhostLimitedNode rejects new vhosts until hasCapacity is set.
type vhostLimitedNode struct {
	*managementtest.Node
	hasCapacity bool
}

func (n *vhostLimitedNode) AdministerAll(ctx context.Context, ops []meta.Op) (int, error) {
	for _, op := range ops {
		if _, ok := op.(meta.VHostPut); ok && !n.hasCapacity {
			return 0, errors.New("too many vhosts")
		}
	}
	return n.Node.AdministerAll(ctx, ops)
}

func TestShovelImportedAfterFailedVHostImport(t *testing.T) {
	n := &vhostLimitedNode{Node: &managementtest.Node{}}
	n.Bootstrap()
	remoteDefs, err := parseDefinitions([]byte(`{"vhosts":[{"name":"new"}],"parameters":[{"vhost":"new","component":"shovel","name":"s",
		"value":{"src-uri":"amqp:///new","src-exchange":"amq.fanout","dest-uri":"amqp:///new","dest-queue":"out"}}]}`))
	if err != nil {
		t.Fatal(err)
	}
	for _, n.hasCapacity = range []bool{false, true} {
		result, err := (&Service{Metadata: n}).importChanges(t.Context(), n.View(), &state{stored: &meta.Parameter{VHost: "/"}}, remoteDefs.defs)
		if err != nil || (len(result.problems) == 0) != n.hasCapacity {
			t.Fatalf("with capacity %v: problems %q, error %v", n.hasCapacity, result.problems, err)
		}
	}
	if n.View().Parameter("new", shovel.Component, "s") == nil {
		t.Error("the shovel was not imported")
	}
}

// policyRejectingNode refuses all policies.
type policyRejectingNode struct{ *managementtest.Node }

func (policyRejectingNode) CheckChange(op meta.Op) error {
	if _, ok := op.(meta.PolicySet); ok {
		return errors.New("unsupported")
	}
	return nil
}

func TestPollReportsMissingRoutes(t *testing.T) {
	for _, c := range []struct {
		section, wantProblem string
		wantIncomplete       bool
	}{
		{`"exchanges":[{"vhost":"/","name":"x","type":"x-lvc"}]`, "exchange 'x'", false},
		{`"bindings":[{"vhost":"/","source":"amq.fanout","destination":"q","destination_type":"queue"}]`, "'q' does not exist", false},
		{`"policies":[{"vhost":"/","name":"p","pattern":"","definition":{"alternate-exchange":"x"}}]`, "policy 'p'", true},
	} {
		n := policyRejectingNode{&managementtest.Node{}}
		n.Bootstrap()
		remoteDefs, err := parseDefinitions([]byte(`{"vhosts":[],` + c.section + `}`))
		if err != nil {
			t.Fatal(err)
		}
		result, err := (&Service{Metadata: n}).importChanges(t.Context(), n.View(), &state{stored: &meta.Parameter{VHost: "/"}}, remoteDefs.defs)
		problems := strings.Join(result.problems, "\n")
		if err != nil || !strings.Contains(problems, c.wantProblem) || result.isIncomplete() != c.wantIncomplete {
			t.Errorf("%s: got %+v, error %v", c.section, result, err)
		}
	}
}

// crashAfterPolicyNode, if crashAfterPolicy is set, rejects all changes after the next policy change.
type crashAfterPolicyNode struct {
	*managementtest.Node
	crashAfterPolicy, crashed bool
}

func (n *crashAfterPolicyNode) AdministerAll(ctx context.Context, ops []meta.Op) (int, error) {
	if n.crashed {
		return 0, errors.New("crashed")
	}
	for _, op := range ops {
		if _, ok := op.(meta.PolicySet); ok {
			n.crashed = n.crashAfterPolicy
		}
	}
	return n.Node.AdministerAll(ctx, ops)
}

func TestRevertedLimitReimportedAfterCrash(t *testing.T) {
	n := &crashAfterPolicyNode{Node: &managementtest.Node{}}
	n.Bootstrap()
	for _, limit := range []string{"1000", "1", "1000"} {
		n.crashAfterPolicy, n.crashed = limit == "1", false
		remoteDefs, err := parseDefinitions([]byte(`{"vhosts":[],"policies":[{"vhost":"/","name":"p","pattern":"","definition":{"max-length":` + limit + `}}]}`))
		if err == nil {
			_, err = (&Service{Metadata: n}).importChanges(t.Context(), n.View(), &state{stored: &meta.Parameter{VHost: "/"}}, remoteDefs.defs)
		}
		if n.crashed != n.crashAfterPolicy || err != nil && !n.crashAfterPolicy {
			t.Fatalf("importing max-length %s: unexpected crash state or error: %v", limit, err)
		}
	}
	if limit, _ := n.View().Policy("/", "p").Definition.Int("max-length"); limit != 1000 {
		t.Errorf("max-length = %d, want 1000", limit)
	}
}
