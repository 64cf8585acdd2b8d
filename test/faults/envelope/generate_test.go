package envelope

import (
	"testing"
)

const testedSeeds = 2000

func TestGeneratedLoadsAreFeasibleAndCheap(t *testing.T) {
	for seed := range uint64(testedSeeds) {
		l := Generate(seed)
		if parsed, err := Parse(l.String()); err != nil || parsed != l {
			t.Fatalf("seed %d: Parse(%q) = %q, %v; want the same load", seed, l, parsed, err)
		}
		limit := costMax
		if seed%overloadEvery == overloadFirst || seed%bulkImportEvery == bulkImportFirst {
			limit = overloadCostMax
		}
		if l.estimatedCost() > limit {
			t.Fatalf("seed %d: estimated cost of %q = %v, want at most %v", seed, l, l.estimatedCost(), limit)
		}
		if Generate(seed) != l {
			t.Fatalf("Generate(%d) is not deterministic", seed)
		}
	}
}

// The 200 seeds that the suite runs must cover every option, and a value near the maximum of every dimension.
func TestFewSeedsCoverEveryOptionAndDimension(t *testing.T) {
	seenOptions, maxValues := map[string]bool{}, map[string]int{}
	for seed := range uint64(200) {
		l := Generate(seed + 1)
		for _, f := range l.fields() {
			if f.option != nil {
				seenOptions[f.name+"="+*f.option] = true
			} else {
				maxValues[f.name] = max(maxValues[f.name], *f.number)
			}
		}
	}
	for _, f := range new(Load).fields() {
		for _, value := range f.values {
			if !seenOptions[f.name+"="+value] && f.name != "beside" { // see runaways
				t.Errorf("no load has %s=%s", f.name, value)
			}
		}
		if f.number != nil && maxValues[f.name] == f.minimum && f.name != "disk" && f.name != "quota" && f.name != "rounds" { // see runaways and keepingLoads
			t.Errorf("no load sets %s", f.name)
		}
	}
	if maxValues["keys"] < 1_000_000 {
		t.Errorf("no load has more than %d keys, want a million", maxValues["keys"])
	}
	for _, d := range dimensions {
		if maxValues[d.name] < d.largeMax/2 {
			t.Errorf("the largest generated value of %s is %d, too far below the maximum %d", d.name, maxValues[d.name], d.largeMax)
		}
	}
}

func TestParseRefusesInvalidLoads(t *testing.T) {
	for _, line := range []string{"colour=red", "queues=0", "size=large", "kind=lazy", "kind=transient event=restart", "acks=holding prefetch=1"} {
		t.Run(line, func(t *testing.T) {
			if l, err := Parse(line); err == nil {
				t.Errorf("Parse() = %q, want an error", l)
			}
		})
	}
}

func TestRunawaysAreFeasibleAndExceedTheirSpace(t *testing.T) {
	for name, line := range runaways {
		l, err := Parse(line)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if mib := l.Messages * l.Size * l.Queues >> 20; mib < (l.Disk+l.Quota)*5/4 {
			t.Errorf("%s has only %d MiB", name, mib)
		}
	}
}

func TestKeepingLoadsAreFeasible(t *testing.T) {
	for name, line := range keepingLoads {
		l, err := Parse(line)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if mib := l.Messages * l.Size * l.Queues >> 20; mib < 2*l.Disk {
			t.Errorf("%s has only %d MiB", name, mib)
		}
	}
}
