package meta

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// With many concurrent changes, both the number of audits and the pruning work stay bounded.
func TestAuditPruningUnderConcurrency(t *testing.T) {
	s, index, number, deletions := New(), uint64(0), uint64(0), 0
	rng := rand.New(rand.NewPCG(1, 2))
	apply := func(ops ...Op) {
		t.Helper()
		index++
		if _, _, err := s.Apply(index, 1, AppendEntry(nil, 1, 0, ops...)); err != nil {
			t.Fatal(err)
		}
	}
	applyAuditedChange := func(v *View) {
		number++
		ops := v.PruneAudits(rng.Uint64())
		deletions += len(ops)
		apply(append(ops, Audit{TimeMs: int64(number), Name: fmt.Sprint(number)}.Put(number))...)
	}
	const concurrency = 300
	for range 30 {
		v := s.View()
		for range concurrency {
			applyAuditedChange(v) // all use the same stale View
		}
		if n := sizeOf(&s.settings.tree); n > AuditsKept+5*concurrency || deletions > 4*int(number) {
			t.Fatalf("%d audits after %d changes, with %d deletions; want fewer audits and deletions", n, number, deletions)
		}
	}
	for range 5 * concurrency {
		applyAuditedChange(s.View())
	}
	if n := sizeOf(&s.settings.tree); n > AuditsKept+concurrency {
		t.Errorf("%d audits stored, want at most AuditsKept+concurrency", n)
	}
	if n := len(s.View().Audits()); n != AuditsKept {
		t.Errorf("len(Audits()) = %d, want AuditsKept", n)
	}
	for i, a := range s.View().Audits() {
		if want := fmt.Sprint(number - uint64(i)); a.Name != want {
			t.Fatalf("audit %d is of change %s, want %s", i, a.Name, want)
		}
	}
}

// Earlier releases stored the audits of a vhost's limits without the vhost.
func TestLimitsAuditInfersVHost(t *testing.T) {
	s := New()
	if _, _, err := s.Apply(1, 1, AppendEntry(nil, 1, 0,
		Audit{Action: "parameter.set", Name: VHostLimitsSetting("shop")}.Put(2), Audit{Action: "user.put", Name: VHostLimitsSetting("shop")}.Put(1),
	)); err != nil {
		t.Fatal(err)
	}
	if got := s.View().Audits(); len(got) != 2 || got[0].VHost != "shop" || got[1].VHost != "" {
		t.Errorf("audits = %+v, want vhost shop for the limits and no vhost for the user", got)
	}
}
