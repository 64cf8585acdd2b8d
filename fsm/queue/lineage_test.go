package queue

import (
	"errors"
	"testing"

	"warren/fsm/lineage"
)

func TestMirrorRefusesARestoredPrimary(t *testing.T) {
	for name, c := range map[string]struct{ committed, restoredWithLineage bool }{
		"committed round":            {true, true},
		"incomplete first copy":      {false, true},
		"disk from before a lineage": {true, false},
	} {
		t.Run(name, func(t *testing.T) {
			p := newMirrorPair(t)
			disk := p.primary.AppendTo(nil)
			p.apply(p.primary, AppendNameBranch(nil, 7))
			if c.restoredWithLineage {
				disk = p.primary.AppendTo(nil)
			}
			p.batch(mirrorEnqueue(10))
			commit := p.stage()
			if c.committed {
				commit()
			}

			if err := p.primary.Restore(disk); err != nil {
				t.Fatal(err)
			}
			step := MirrorStep{Action: MirrorAppend, Round: p.round + 1, Committed: p.committed, Piece: p.primary.NewImages(true).Encode()}
			p.apply(p.standby, AppendMirrorStep(nil, &step))
			if err := p.standby.Restore(p.standby.AppendTo(nil)); err != nil {
				t.Fatal(err)
			}
			if err := p.standby.CheckMirrorStep(&step); !errors.Is(err, lineage.ErrDiverged) {
				t.Errorf("the step's result is %v", err)
			}
		})
	}
}
