package api

import (
	"testing"

	"warren/mq"
)

func TestTrendsAddKeepsNewerRemovals(t *testing.T) {
	older := &Removals{Present: 3, Removed: mq.Removals{mq.Expired: 1}}
	for _, newer := range []*Removals{{Present: 4, Removed: older.Removed}, {Present: 2, Removed: mq.Removals{mq.Expired: 2}}} {
		for _, order := range [][2]*Removals{{older, newer}, {newer, older}, {nil, newer}, {newer, nil}} {
			sum := Trends{RemovalsName: {Removals: order[0]}}.Add(Trends{RemovalsName: {Removals: order[1]}})
			if got := sum.Removals(); got != newer {
				t.Errorf("Add(%+v, %+v) = %+v, want the newer report", order[0], order[1], got)
			}
		}
	}
}
