package topology

import (
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

func TestSizeLimitsCheckedBeforeProposal(t *testing.T) {
	o := &Operator{Catalog: newFixture(t).editorFor("guest", 1).meta}
	long := strings.Repeat("n", 256)
	for i, err := range []error{
		o.CheckChange(meta.UserPut{Name: long}),
		o.CheckChange(meta.VHostPut{Name: long}),
		o.CheckChange(meta.VHostPut{Name: "v", Description: strings.Repeat("d", maxChangeBytes)}),
		o.CheckDeclaration("/", mq.QueueDeclare{Name: long}),
		o.CheckDeclaration("/", mq.ExchangeDeclare{Name: long, Type: "direct"}),
	} {
		if err == nil || !strings.Contains(err.Error(), " bytes") {
			t.Errorf("check %d: %v, want an error about the size", i, err)
		}
	}
}

func TestSplitBatchesBySize(t *testing.T) {
	ops := slices.Repeat([]meta.Op{meta.SettingPut{Name: "s", Value: strings.Repeat("v", maxSettingBytes)}}, 100)
	n := 0
	for batch := range splitBatches(ops) {
		n += len(batch)
		if len(meta.AppendOps(nil, batch...)) > 2*maxChangeBytes {
			t.Errorf("a batch is too large: %d changes of %d bytes", len(batch), maxSettingBytes)
		}
	}
	if n != len(ops) {
		t.Errorf("the batches have %d changes, want %d", n, len(ops))
	}
}

func TestSplitBatchesKeepsVHostPoliciesTogether(t *testing.T) {
	policies := func(vhost string, n int) []meta.Op {
		return slices.Repeat([]meta.Op{meta.PolicySet{Policy: meta.Policy{VHost: vhost}}}, n)
	}
	for name, c := range map[string]struct {
		ops  []meta.Op
		want []int
	}{
		"two vhosts":                        {slices.Concat(policies("a", 600), policies("b", 600)), []int{600, 600}},
		"after a default policy":            {slices.Concat(policies("new", 1), policies("a", 998), policies("b", 2), policies("new", 1)), []int{999, 3}},
		"more policies than fit in a batch": {slices.Concat(policies("a", 1), policies("b", 1500)), []int{1, 1000, 500}},
	} {
		var got []int
		for batch := range splitBatches(c.ops) {
			got = append(got, len(batch))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the batches have %v changes, want %v", name, got, c.want)
		}
	}
}
