package segment

import (
	"testing"

	"warren/storage/vfs"
)

func TestSealedTailIsSavedOnce(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 1<<30)
	fx.fill(1, 100, 1000)
	fx.folder.SealTails()
	v := fx.View()
	defer v.Release()
	if err := v.Save(); err != nil {
		t.Fatal(err)
	}
	fx.Put(1, 101, 3, 0, 0, testBody(1, 101, 1000))
	if got := fx.pager.Unsaved(); got != 1000+indexEntryBytes {
		t.Errorf("%d bytes are unsaved, want those of one message", got)
	}
}
