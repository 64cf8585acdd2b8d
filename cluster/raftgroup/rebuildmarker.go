package raftgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"warren/storage/vfs"
)

// rebuildFile, in a group's directory, marks a replica that is being rebuilt from its peers. It has a line
// with the step and one with the reason. Its content may be corrupt like any other file's: its existence is
// what matters, and starting from the first step is always correct.
const rebuildFile = "rebuild"

// rebuildStep is the progress of a rebuild.
type rebuildStep string

const (
	stepNone rebuildStep = "" // there is no marker
	// stepVoteLost: the term and the vote are lost. The replica must not respond to any request until the
	// other nodes have reported their terms.
	stepVoteLost rebuildStep = "forgotten"
	// stepDrop: the log and the snapshots must be removed.
	stepDrop rebuildStep = "drop"
	// stepRefill: the log and the snapshots were removed; all current data has come from a leader since then.
	stepRefill rebuildStep = "refill"
	// stepLeft: the group continues without this node; see Leave. A build that does not know this step treats
	// it as stepDrop, which is also correct.
	stepLeft rebuildStep = "left"
)

// rebuildMarker is the persistent state of a rebuild, which may span several restarts.
type rebuildMarker struct {
	step   rebuildStep
	reason string
}

func readRebuildMarker(dir string) (rebuildMarker, error) {
	b, err := os.ReadFile(filepath.Join(dir, rebuildFile))
	if errors.Is(err, os.ErrNotExist) {
		return rebuildMarker{}, nil
	}
	if err != nil {
		return rebuildMarker{}, err
	}
	step, reason, _ := strings.Cut(string(b), "\n")
	n := rebuildMarker{step: rebuildStep(step), reason: strings.TrimSpace(reason)}
	if n.step != stepVoteLost && n.step != stepRefill && n.step != stepLeft {
		// A single bit flip cannot turn one step into another. If a corrupt marker was at stepVoteLost, the
		// missing vote is detected again.
		n.step = stepDrop
	}
	return n, nil
}

// write replaces the marker atomically and durably.
func (n rebuildMarker) write(dir string) error {
	path := filepath.Join(dir, rebuildFile)
	if err := vfs.WriteSynced(path+".tmp", fmt.Appendf(nil, "%s\n%s\n", n.step, n.reason)); err != nil {
		return fmt.Errorf("note a rebuild: %w", err)
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return fmt.Errorf("note a rebuild: %w", err)
	}
	return (vfs.OS{}).SyncDir(dir)
}

// createEmptyMarker durably creates a marker that needs no disk block. It reads as stepDrop, and a crash leaves
// either it or the previous marker.
func createEmptyMarker(dir string) error {
	if err := vfs.WriteSynced(filepath.Join(dir, rebuildFile), nil); err != nil {
		return fmt.Errorf("note a rebuild: %w", err)
	}
	return (vfs.OS{}).SyncDir(dir)
}

func removeRebuildMarker(dir string) error {
	if err := os.Remove(filepath.Join(dir, rebuildFile)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return (vfs.OS{}).SyncDir(dir)
}
