package command

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"warren/management/api"
	"warren/management/backup"
	"warren/management/client"
)

// keptBackup is a file that --keep manages.
type keptBackup struct {
	path     string
	dataMs   int64
	outdated bool // when it was taken
}

// timeInName returns the zero time for a file that an operator has named.
func timeInName(path string) time.Time {
	name := filepath.Base(path)
	named, _ := time.Parse(backupPrefix+backupTimeLayout, strings.TrimSuffix(name, filepath.Ext(name)))
	return named
}

// describeBackup falls back on the time in the name if it cannot read the file.
func describeBackup(path string) keptBackup {
	b := keptBackup{path: path, dataMs: timeInName(path).UnixMilli()}
	f, err := os.Open(path)
	if err != nil {
		return b
	}
	defer f.Close()
	if c, err := backup.ReadStart(f); err == nil {
		b.dataMs, b.outdated = c.DataMs(), c.Source.Warning() != ""
	}
	return b
}

// removeOldBackups deletes the surplus backups beside the one that was just written, and abandoned unfinished files.
// Partial backups are counted separately, so that an outage does not displace the complete ones.
func removeOldBackups(written string, keep int) error {
	dir := filepath.Dir(written)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return client.Fail(api.ExitData, "%v", err)
	}
	var abandoned []string
	var complete, partial []keptBackup
	for _, e := range entries {
		switch name, path := e.Name(), filepath.Join(dir, e.Name()); {
		case !e.Type().IsRegular():
		case isAbandonedPart(e):
			abandoned = append(abandoned, path)
		case timeInName(name).IsZero():
		case strings.HasSuffix(name, backupSuffix):
			complete = append(complete, describeBackup(path))
		case strings.HasSuffix(name, partialBackupSuffix):
			partial = append(partial, describeBackup(path))
		}
	}
	latest := describeBackup(written)
	for _, path := range slices.Concat(abandoned, surplusBackups(complete, latest, keep), surplusBackups(partial, latest, keep)) {
		if err := os.Remove(path); err != nil {
			return client.Fail(api.ExitData, "The backup was written, but an old backup could not be deleted: %v", err)
		}
	}
	return nil
}

func isAbandonedPart(e os.DirEntry) bool {
	if !strings.HasPrefix(e.Name(), "."+backupPrefix) || !strings.HasSuffix(e.Name(), partSuffix) {
		return false
	}
	info, err := e.Info()
	return err == nil && time.Since(info.ModTime()) > abandonedPartAge
}

// surplusBackups returns the files that keep others with newer data have displaced. Outdated backups displace only
// each other, because a stalled standby would otherwise replace all backups by copies of one state.
func surplusBackups(all []keptBackup, written keptBackup, keep int) (paths []string) {
	slices.SortStableFunc(all, func(a, b keptBackup) int {
		return cmp.Or(cmp.Compare(b.dataMs, a.dataMs), cmp.Compare(b.path, a.path))
	})
	current, outdated := 0, 0
	for _, b := range all {
		isDisplaced := current >= keep || (b.outdated && outdated >= keep)
		if isDisplaced && b.path != written.path && b.dataMs <= written.dataMs {
			paths = append(paths, b.path)
		}
		if b.outdated {
			outdated++
		} else {
			current++
		}
	}
	return paths
}
