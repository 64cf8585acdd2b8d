package meta

import (
	"strings"
	"testing"
)

func TestClusterName(t *testing.T) {
	l := newLog(t)
	if name, ok := l.state.View().ClusterName(); ok {
		t.Errorf("ClusterName() = %q, want none", name)
	}
	op, err := SetClusterName(`the "burrow"`)
	if err != nil {
		t.Fatal(err)
	}
	l.mustApply(op)
	if name, ok := l.state.View().ClusterName(); !ok || name != `the "burrow"` {
		t.Errorf("ClusterName() = %q, %v; want the name that was set", name, ok)
	}
	if name, ok := GlobalParameterName(op.Name); !ok || name != "cluster_name" {
		t.Errorf("setting = %s, want the global parameter cluster_name", op.Name)
	}
	l.mustApply(SettingDelete{Name: op.Name})
	if name, ok := l.state.View().ClusterName(); ok {
		t.Errorf("ClusterName() = %q after deletion, want none", name)
	}
}

func TestClusterNameInvalidValue(t *testing.T) {
	l := newLog(t)
	for _, value := range []string{`7`, `null`, `{"a":1}`, `""`, `nojson`, `"` + strings.Repeat("x", ClusterNameBytesMax+1) + `"`} {
		l.mustApply(SettingPut{Name: GlobalParameterSetting("cluster_name"), Value: value})
		if name, ok := l.state.View().ClusterName(); ok {
			t.Errorf("value %s: ClusterName() = %q, want none", value, name)
		}
	}
}
