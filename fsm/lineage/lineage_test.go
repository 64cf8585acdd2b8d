package lineage

import (
	"math/rand/v2"
	"slices"
	"testing"

	"warren/internal/fields"
)

func clone(l Lineage) (copied Lineage) {
	_ = fields.Decode(fields.Encode(nil, l.Layout), copied.Layout)
	return copied
}

// disk is a log of distinct entries, with its term and lineage.
type disk struct {
	log     []int
	term    uint64
	lineage Lineage
}

func (d disk) clone() disk { return disk{slices.Clone(d.log), d.term, clone(d.lineage)} }

func TestContainsJustTheStatesOfItsOwnLog(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		d := disk{term: 1}
		copies, seen := []disk{d}, []disk(nil)
		for entry := range 100 {
			switch random.IntN(10) {
			case 0:
				d.term++
			case 1:
				copies = append(copies, d.clone())
			case 2:
				d = copies[random.IntN(len(copies))].clone()
				d.term++
			case 3, 4:
				if d.lineage.NeedsName(false) {
					d.log = append(d.log, entry)
					d.lineage.Name(random.Uint64(), d.term)
				}
				seen = append(seen, d.clone())
			default:
				d.log = append(d.log, entry)
				if !d.lineage.IsEmpty() {
					d.lineage.Advance(d.term)
				}
			}
			for _, earlier := range seen {
				descends := slices.Equal(earlier.log, d.log[:min(len(earlier.log), len(d.log))])
				if d.lineage.Contains(earlier.lineage.Position()) != descends {
					t.Fatalf("seed %d: descent of %v from %v is not %t", seed, d, earlier, descends)
				}
			}
		}
	}
}

func TestElectionsWithoutAStandbyForgetNothing(t *testing.T) {
	var l Lineage
	l.Name(7, 1)
	held := l.Position()
	for term := range uint64(3 * branchesMax) {
		l.Advance(2 + term)
	}
	if !l.Contains(held) {
		t.Error("the standby's position is forgotten")
	}
}

func TestCopyKeepsEarlierBranchesAndLengthensNone(t *testing.T) {
	var primary, standby Lineage
	primary.Name(7, 1)
	first := primary.Position()
	primary.Advance(2)
	primary.Name(8, 2)
	standby.Extend(clone(primary))
	primary.Advance(2)
	standby.Extend(primary.LastBranch())
	if standby.Position() != primary.Position() || !standby.Contains(first) {
		t.Fatalf("the copy of %v is %v", primary, standby)
	}
	primary.Advance(2)
	standby.Advance(2)
	if standby.Contains(primary.Position()) {
		t.Error("two clusters have lengthened one branch")
	}
}
