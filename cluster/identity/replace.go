package identity

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"warren/storage/vfs"
)

// A replacement gives a data directory to a new node, and sets the files of the old node aside. The directory
// may be a mount point and may hold the operator's files, so the node's files move one by one:
//
//  1. The files of the new node, if any, are prepared in StagingDir.
//  2. The plan is saved in ReplacementFile. From then on, Open completes the replacement.
//  3. The old files move into a directory below PreviousDir.
//  4. The plan records that step 3 is complete, because old and new files have the same names.
//  5. The new files move into place, and the plan is deleted.
//
// An id never returns without its logs: node.json leaves first, and Open reads nothing until step 5 is
// complete. GroupsDir leaves last, so a build that does not know the plan refuses the directory during step 3.
const (
	// ReplacementFile exists while a replacement is incomplete.
	ReplacementFile = "replacement.json"
	// StagingDir holds the files of a new node until they move into place.
	StagingDir = "joining"
	// PreviousDir holds the data directories of replaced nodes.
	PreviousDir = "previous"
	// HistoryDir holds the timeline of the node's cluster.
	HistoryDir = "history"

	// emptySuffix marks a directory in PreviousDir that holds no messages.
	emptySuffix = "-empty"
	// emptyKept is how many such directories are kept. A script that resets a node and then joins creates two.
	emptyKept = 2
)

// replacementPlan is the content of ReplacementFile.
type replacementPlan struct {
	Previous string   `json:"previous"` // the name of the old node's directory in PreviousDir
	Old      []string `json:"old"`      // the files to set aside, in order; empty after step 4
	New      []string `json:"new"`      // the files to take from StagingDir
}

// Replacement describes the files that Replace moves, besides those of this package.
type Replacement struct {
	Old []string // set aside if they exist
	New []string // taken from StagingDir; nil for a node that starts with a new id and no cluster
	// Empty states that the old node holds no messages, so that a later replacement may delete its files.
	Empty bool
}

// ErrNotReplaced is part of an error after which the old node's files are in their place.
var ErrNotReplaced = errors.New("the data directory is unchanged")

// Replace sets this node's files aside and returns their directory. Afterwards only Close may be called.
func (i *Identity) Replace(r Replacement) (previous string, err error) {
	plan := &replacementPlan{Previous: time.Now().UTC().Format("20060102T150405.000Z") + "-" + i.Get().ID, New: r.New}
	plan.Old = slices.Concat([]string{FileName, levelFile}, r.Old, []string{GroupsDir})
	if r.Empty {
		plan.Previous += emptySuffix
	}
	if err := plan.save(i.Dir); err != nil {
		return "", cancelReplacement(i.Dir, err)
	}
	return filepath.Join(i.Dir, PreviousDir, plan.Previous), plan.complete(i.Dir, os.Rename)
}

// IsBeingReplaced reports whether the next Open of dir will complete a replacement.
func IsBeingReplaced(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, ReplacementFile))
	return err == nil
}

// resumeReplacement completes a replacement that a crash has interrupted. dir must be locked.
func resumeReplacement(dir string) error {
	path := filepath.Join(dir, ReplacementFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var plan replacementPlan
	if err == nil {
		err = json.Unmarshal(b, &plan)
	}
	if err == nil {
		err = plan.complete(dir, os.Rename)
	}
	if err != nil && !errors.Is(err, ErrNotReplaced) {
		return fmt.Errorf("finish the reset or join that %s describes: %w", path, err)
	}
	return nil
}

func (p *replacementPlan) save(dir string) error {
	b, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return replaceFile(dir, ReplacementFile, append(b, '\n'))
}

// complete performs steps 3 to 5, and is idempotent. If an old file cannot move, as when it is a mount point,
// complete moves the others back and cancels the replacement.
func (p *replacementPlan) complete(dir string, rename func(from, to string) error) error {
	parent, staging := filepath.Join(dir, PreviousDir), filepath.Join(dir, StagingDir)
	previous := filepath.Join(parent, p.Previous)
	if len(p.Old) > 0 {
		err := os.MkdirAll(previous, 0o750)
		if err == nil {
			err = errors.Join(vfs.OS{}.SyncDir(parent), vfs.OS{}.SyncDir(dir))
		}
		if err == nil {
			err = moveFiles(dir, previous, p.Old, rename)
		}
		if err != nil {
			slices.Reverse(p.Old)
			if undoErr := moveFiles(previous, dir, p.Old, rename); undoErr != nil {
				return errors.Join(err, undoErr)
			}
			_ = os.Remove(previous) // an empty directory does no harm
			return cancelReplacement(dir, err)
		}
		p.Old = nil
		if err := p.save(dir); err != nil {
			return err
		}
	}
	if err := moveFiles(staging, dir, p.New, rename); err != nil {
		return err
	}
	if err := removePlan(dir); err != nil {
		return err
	}
	_ = os.RemoveAll(staging) // the next join removes what remains
	pruneEmpty(parent, p.Previous)
	return nil
}

// moveFiles durably moves those of the named files that exist, in order.
func moveFiles(from, to string, names []string, rename func(from, to string) error) error {
	for _, name := range names {
		if _, err := os.Lstat(filepath.Join(from, name)); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := rename(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
		if err := errors.Join(vfs.OS{}.SyncDir(to), vfs.OS{}.SyncDir(from)); err != nil {
			return err
		}
	}
	return nil
}

// cancelReplacement deletes the plan while the old files are in their place, and returns the error to report.
func cancelReplacement(dir string, cause error) error {
	if err := removePlan(dir); err != nil {
		return errors.Join(cause, err)
	}
	return fmt.Errorf("%w; %w", cause, ErrNotReplaced)
}

func removePlan(dir string) error {
	if err := os.Remove(filepath.Join(dir, ReplacementFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return vfs.OS{}.SyncDir(dir)
}

// pruneEmpty deletes all but the newest directories without messages. It spares latest even if the clock has
// gone back, and any directory in which a node has been started since.
func pruneEmpty(parent, latest string) {
	entries, _ := os.ReadDir(parent) // sorted by time; the next replacement retries after an error
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		_, err := os.Lstat(filepath.Join(parent, e.Name(), lockFileName))
		return !strings.HasSuffix(e.Name(), emptySuffix) || !errors.Is(err, fs.ErrNotExist)
	})
	for _, e := range entries[:max(0, len(entries)-emptyKept)] {
		if e.Name() != latest {
			_ = os.RemoveAll(filepath.Join(parent, e.Name()))
		}
	}
}

// CountPrevious returns the number of directories in PreviousDir that may hold messages. Only the operator
// deletes those.
func CountPrevious(dir string) (n int) {
	entries, _ := os.ReadDir(filepath.Join(dir, PreviousDir)) // it usually does not exist
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), emptySuffix) {
			n++
		}
	}
	return n
}
