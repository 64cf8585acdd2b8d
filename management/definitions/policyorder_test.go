package definitions_test

import (
	"bytes"
	"context"
	"slices"
	"testing"

	"warren/fsm/meta"
	"warren/management/definitions"
	"warren/management/managementtest"
)

// An import can fail between two of its steps or pieces. If the policies of a vhost were split across that
// boundary, a policy with a limit could take effect without the higher-priority policy that exempts a stream
// from the limit.
const interleavedPolicies = `{"vhosts":[{"name":"a"},{"name":"b"}],
"parameters":[{"component":"operator_policy","vhost":"a","name":"a-operator","value":{"pattern":"","definition":{"max-length":5}}},
{"component":"operator_policy","vhost":"b","name":"b-operator","value":{"pattern":"","definition":{"max-length":5}}}],
"global_parameters":[{"name":"g","value":1}],
"policies":[{"vhost":"a","name":"a-limit","pattern":"","definition":{"max-length-bytes":1}},
{"vhost":"b","name":"b-limit","pattern":"","definition":{"max-length-bytes":1}},
{"vhost":"a","name":"a-exempt","pattern":"s","priority":1,"definition":{"max-length-bytes":1000}}]}`

// orderRecorder records the changes in their order: the vhost of a policy, and "" for any other change.
type orderRecorder struct {
	*managementtest.Node
	vhosts []string
}

func (n *orderRecorder) AdministerAll(ctx context.Context, ops []meta.Op) (int, error) {
	for _, op := range ops {
		p, _ := op.(meta.PolicySet)
		n.vhosts = append(n.vhosts, p.VHost)
	}
	return n.Node.AdministerAll(ctx, ops)
}

func TestVHostPoliciesImportedConsecutively(t *testing.T) {
	n := &orderRecorder{Node: &managementtest.Node{}}
	if _, err := definitions.Import(t.Context(), n, []byte(interleavedPolicies)); err != nil {
		t.Fatal(err)
	}
	if want := []string{"", "", "", "a", "a", "a", "b", "b"}; !slices.Equal(n.vhosts, want) {
		t.Errorf("the changes are for the vhosts %q, want %q", n.vhosts, want)
	}
}

func TestSplitKeepsVHostPoliciesTogether(t *testing.T) {
	for size := 300; size < len(interleavedPolicies); size += 50 { // each size is large enough for the policies of one vhost
		pieces, err := definitions.Split([]byte(interleavedPolicies), size, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		for prefix, want := range map[string]int{`"a-`: 3, `"b-`: 2} {
			if !slices.ContainsFunc(pieces, func(p definitions.Piece) bool { return bytes.Count(p.File, []byte(prefix)) == want }) {
				t.Errorf("size %d: no piece has all %d policies that begin with %s", size, want, prefix)
			}
		}
	}
}
