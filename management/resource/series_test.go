package resource

import (
	"fmt"
	"testing"
	"time"

	"warren/management/api"
)

func TestSamplesStartWithCurrentValue(t *testing.T) {
	r := api.Ranges{Until: 100, At: time.Unix(101, 0), Lengths: api.Range{Step: 30}, Rates: api.Range{Step: 30}}
	for _, tt := range []struct {
		name  string
		trend api.Trend
		want  string
	}{
		{"messages", api.Trend{Now: 5}, "5@101 "},
		{"messages", api.Trend{Now: 5, Past: []int64{0, 0}}, "5@101 0@90 0@60 "},
		{"publish", api.Trend{Now: 9, Late: 2, Past: []int64{7}}, "9@101 7@90 0@60 "},
	} {
		got := ""
		for _, s := range detailsObject(tt.name, tt.trend, &r)["samples"].([]object) {
			got += fmt.Sprintf("%d@%d ", s["sample"], s["timestamp"].(int64)/1000)
		}
		if got != tt.want {
			t.Errorf("%s %+v: %s, want %s", tt.name, tt.trend, got, tt.want)
		}
	}
}

func TestUnknownSamplesAreGaps(t *testing.T) {
	r := api.Ranges{Until: 100, At: time.Unix(101, 0), Lengths: api.Range{Step: 5}, Rates: api.Range{Step: 5}}
	gaps := api.Doubt{Past: []api.Gap{0, api.NodeDown, api.NodeDown, 0, api.NotSampled}}
	for name, want := range map[string]string{
		"messages": "9@100 6@85 node_down 85-95",
		"publish":  "18@100 9@95 6@85 0@80 node_down 85-95",
	} {
		got, d := "", detailsObject(name, api.Trend{Now: 10, Past: []int64{9, 1, 2, 6, 0}, Doubt: gaps}, &r)
		for _, s := range d["samples"].([]object) {
			got += fmt.Sprintf("%d@%d ", s["sample"], s["timestamp"].(int64)/1000)
		}
		for _, g := range d["gaps"].([]object) {
			got += fmt.Sprintf("%s %d-%d", g["reason"], g["from"].(int64)/1000, g["to"].(int64)/1000)
		}
		if got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}
