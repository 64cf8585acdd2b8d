package topology

import (
	"strconv"
	"strings"
	"testing"

	"warren/fsm/meta"
)

func TestParametersRequireLevel(t *testing.T) {
	f := newFixture(t)
	o := Operator{Catalog: f.catalog}
	p := meta.Parameter{VHost: "/", Component: "shovel", Name: "s", Value: "{}"}
	for level, want := range map[int]string{meta.LevelLinks - 1: "until all nodes are upgraded", meta.LevelLinks: ""} {
		if _, err := f.catalog.ProposeOnce(t.Context(), meta.SettingPut{Name: meta.LevelSetting, Value: strconv.Itoa(level)}); err != nil {
			t.Fatal(err)
		}
		for _, op := range []meta.Op{meta.ParameterSet{Parameter: p}, meta.ParameterSwap{Parameter: p}, meta.ParameterClear{VHost: "/"}} {
			if err := o.CheckChange(op); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%T at level %d: %v", op, level, err)
			}
		}
	}
}
