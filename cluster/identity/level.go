package identity

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
)

// levelFile, in the data directory, holds the feature level that a build needs in order to open the directory, and
// its CRC-32C, so that a flipped bit cannot prevent a start. It is not part of node.json, because every release must
// be able to read it in order to refuse.
const levelFile = "feature_level"

// Levels are the feature levels of the two releases that can share a cluster.
type Levels struct {
	Oldest int // of the last release
	Newest int // of this build
}

// readLevel returns the level in dir, or 0 if it has none. It fails if this build may be unable to read the logs.
func readLevel(dir string, levels Levels) (int, error) {
	b, err := os.ReadFile(filepath.Join(dir, levelFile))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read the feature level: %w", err)
	}

	// A damaged file must neither keep out the last release, nor make current data look old.
	var level int
	_, err = fmt.Sscanf(string(b), "%d", &level)
	if err != nil || string(b) != levelText(level) {
		return levels.Oldest, nil
	}

	if level > levels.Newest {
		return 0, fmt.Errorf("the data directory %s belongs to a cluster at feature level %d, but this version supports only level %d: run a newer version of Warren", dir, level, levels.Newest)
	}
	return level, nil
}

// AdoptLevel records the level that the directory needs once this build writes to it. Call it before any log or
// snapshot is opened: an older build must refuse the directory, instead of taking newer formats for damage.
//
// A new node gets the oldest level, because it may join nodes of the last release. Older data gets the newest, which
// keeps out the members that still have their older build; see port.Port.Levels.
func (i *Identity) AdoptLevel(levels Levels) error {
	level, err := readLevel(i.Dir, levels)
	if err != nil {
		return err
	}
	i.level.Store(int64(level))

	isOlderData := level < levels.Oldest && i.hasGroups()
	if isOlderData {
		return i.RecordLevel(levels.Newest)
	}
	return i.RecordLevel(levels.Oldest)
}

func (i *Identity) hasGroups() bool {
	_, err := os.Stat(filepath.Join(i.Dir, GroupsDir))
	return err == nil
}

// ReadOlder returns the identity in dir if its data is below the oldest level, and otherwise nil. It writes nothing
// and takes no lock, so only Get and Level may be called on the result.
func ReadOlder(dir string, levels Levels) (*Identity, error) {
	i := &Identity{Dir: dir}
	if !i.hasGroups() || IsBeingReplaced(dir) {
		return nil, nil
	}

	level, err := readLevel(dir, levels)
	if err != nil || level >= levels.Oldest {
		return nil, err
	}

	f, _, err := readNodeFile(dir)
	if err != nil {
		return nil, err
	}
	i.level.Store(int64(level))
	i.current.Store(f)
	return i, nil
}

// Level returns the highest recorded feature level.
func (i *Identity) Level() int { return int(i.level.Load()) }

// RecordLevel durably records the cluster's feature level. It never lowers it.
func (i *Identity) RecordLevel(usedLevel int) error {
	i.saveMu.Lock()
	defer i.saveMu.Unlock()
	if usedLevel <= i.Level() {
		return nil
	}
	if err := replaceFile(i.Dir, levelFile, []byte(levelText(usedLevel))); err != nil {
		return fmt.Errorf("record the feature level: %w", err)
	}
	i.level.Store(int64(usedLevel))
	return nil
}

func levelText(level int) string {
	n := fmt.Sprint(level)
	return fmt.Sprintf("%s %08x\n", n, crc32.Checksum([]byte(n), crc32.MakeTable(crc32.Castagnoli)))
}
