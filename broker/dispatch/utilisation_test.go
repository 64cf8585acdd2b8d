package dispatch

import "testing"

func TestUtilisation(t *testing.T) {
	q := New(false)
	q.UpdateUtilisation(1000, 3)
	if got := q.Utilisation(2000); got != 0 {
		t.Errorf("Utilisation = %v without consumers, want 0", got)
	}
	q.nAttached = 1 // one consumer, without credit
	if got := q.Utilisation(1000 + halfLifeMs); got != 0.5 {
		t.Errorf("Utilisation = %v after messages waited for one half-life, want 0.5", got)
	}
	q.UpdateUtilisation(60_000, 0)
	for at, want := range map[int64]float64{59_000: 0, 60_000 + 2*halfLifeMs: 0.75, 120_000: 1} {
		if got := q.Utilisation(at); got != want {
			t.Errorf("Utilisation = %v at %d ms, want %v", got, at, want)
		}
	}
}
