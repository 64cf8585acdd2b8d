package recent

import (
	"testing"
	"time"

	"warren/internal/simtime"
)

func TestEntriesExpire(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		m := New[string, int](10, time.Minute)
		m.Put("a", 1)
		m.Put("a", 2)
		for _, wait := range []time.Duration{0, time.Minute - time.Second} {
			time.Sleep(wait)
			if v, ok := m.Get("a"); v != 2 || !ok {
				t.Errorf("after %v: Get = %d, %v; want 2, true", wait, v, ok)
			}
		}
		time.Sleep(time.Minute + 2*time.Second)
		if v, ok := m.Get("a"); ok {
			t.Errorf("Get = %d after two minutes, want no entry", v)
		}
		m.Put("b", 1)
		if m.Delete("b"); m.Len() > 0 {
			t.Errorf("entries remain after Delete: %v, %v", m.current, m.previous)
		}
	})
}

func TestSizeLimitKeepsNewestEntries(t *testing.T) {
	m := New[int, int](10, time.Minute)
	for i := range 1000 {
		m.Put(i, i)
		if n := m.Len(); n > 10 {
			t.Fatalf("Len = %d, want at most 10", n)
		}
		if v, ok := m.Get(max(0, i-4)); v != max(0, i-4) || !ok {
			t.Fatalf("key %d was evicted after only 4 more puts", i-4)
		}
	}
}
