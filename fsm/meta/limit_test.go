package meta

import (
	"maps"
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

func TestQuotas(t *testing.T) {
	l := newLog(t)
	for vhost, limits := range map[string]string{
		"large": `{"max-bytes":5000000000000,"max-queues":1}`, "zero": `{"max-bytes":0}`, "huge": `{"max-bytes":9223372036854775807}`,
		"negative": `{"max-bytes":-1}`, "other": `{"max-queues":1}`,
	} {
		l.mustApply(SettingPut{Name: VHostLimitsSetting(vhost), Value: limits})
	}

	v, want := l.state.View(), map[string]int64{"large": 5e12, "zero": 0, "huge": QuotaBytesMax}
	if got := maps.Collect(v.Quotas()); !maps.Equal(got, want) {
		t.Errorf("Quotas() = %v, want %v", got, want)
	}
	for _, vhost := range []string{"large", "zero", "huge", "negative", "other", "unknown"} {
		wantBytes, wantLimited := want[vhost]
		if bytes, limited := v.MaxBytes(vhost); limited != wantLimited || limited && bytes != wantBytes {
			t.Errorf("MaxBytes(%q) = %d, %v; want %d, %v", vhost, bytes, limited, wantBytes, wantLimited)
		}
	}
}
