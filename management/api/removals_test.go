package api

import (
	"testing"

	"warren/mq"
)

func TestTrendsAddKeepsNewerRemovals(t *testing.T) {
	deposed := &Removals{Present: 3, Removed: mq.Removals{mq.Expired: 1}}
	for _, later := range []*Removals{{Present: 4, Removed: deposed.Removed}, {Present: 2, Removed: mq.Removals{mq.Expired: 2}}} {
		for _, order := range [][2]*Removals{{deposed, later}, {later, deposed}, {nil, later}, {later, nil}} {
			sum := Trends{RemovalsName: {Removals: order[0]}}.Add(Trends{RemovalsName: {Removals: order[1]}})
			if got := sum.Removals(); got != later {
				t.Errorf("Add(%+v, %+v) = %+v, want the newer report", order[0], order[1], got)
			}
		}
	}
}
