package meta

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// The records of package fork are settings, in pieces. Their names have the Fence of their promotion.
const (
	forkPrefix     = "site/fork/"
	forkPieceBytes = 256 << 10
	forksKept      = 4
)

func isForkSetting(name string) bool { return strings.HasPrefix(name, forkPrefix) }

// SaveFork returns the operations that store the record of the current promotion, and delete the oldest one. They
// may be repeated, and may be proposed one by one.
func (v *View) SaveFork(record []byte) (ops []Op) {
	prefix := fmt.Sprintf("%s%016x/", forkPrefix, v.Site().Fence)
	for piece := range slices.Chunk(record, forkPieceBytes) {
		ops = append(ops, SettingPut{Name: fmt.Sprintf("%s%08x", prefix, len(ops)), Value: string(piece)})
	}
	earlier := slices.DeleteFunc(v.forkPieces(), func(pieces []*Setting) bool { return strings.HasPrefix(pieces[0].Name, prefix) })
	for _, pieces := range earlier[:max(0, len(earlier)+1-forksKept)] {
		for _, piece := range pieces {
			ops = append(ops, SettingDelete{Name: piece.Name})
		}
	}
	return ops
}

// Forks returns the records of the latest promotions, oldest first.
func (v *View) Forks() (records [][]byte) {
	for _, pieces := range v.forkPieces() {
		var record []byte
		for _, piece := range pieces {
			record = append(record, piece.Value...)
		}
		records = append(records, record)
	}
	return records
}

func (v *View) forkPieces() (forks [][]*Setting) {
	current := ""
	for piece := range valuesOf(&v.settings, []byte(forkPrefix)) {
		if path.Dir(piece.Name) != current {
			current, forks = path.Dir(piece.Name), append(forks, nil)
		}
		forks[len(forks)-1] = append(forks[len(forks)-1], piece)
	}
	return forks
}

// isLocalSetting reports whether a passive cluster may change a setting. Standbys copy the record of a promotion,
// but it is written before the cluster serves any.
func (s *State) isLocalSetting(name string) bool {
	if isForkSetting(name) {
		return s.site().Role == SitePromoting
	}
	return !isCopiedSetting(name)
}
