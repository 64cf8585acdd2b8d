package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/management/api"
	"warren/management/backup"
	"warren/management/client"
)

const (
	// backupTimeoutSeconds is the default timeout of a backup or restore.
	backupTimeoutSeconds = 24 * 60 * 60
	// defaultBackupRate is the default read rate of a backup, in MiB per second.
	defaultBackupRate = 20
)

func backupCommands() []Command {
	return []Command{
		{
			Name: "backup", Group: GroupBackup, Args: "<path>",
			Help: "Back up definitions and the messages of durable queues and streams",
			Details: "The backup covers the entire cluster and runs while clients keep working. It contains password hashes and the passwords of links, " +
				"so the file is created readable only by its owner.\n" +
				"<path> is a file, an existing directory, or - for standard output. In a directory, the file is named warren-DATE.backup.",
			Examples: []string{"backup all.backup", "backup --keep 7 /backups", "backup - > all.backup"},
			NumArgs:  Count{1, 1}, WritesFile: true,
			Options: []Option{
				{Name: "rate", Integer: true, Value: "<MiB>", Help: "Read at most this many MiB per second; 0 is unlimited (default 20)"},
				{Name: "keep", Integer: true, Value: "<n>", Help: "Delete all but the newest n backups in the directory"},
			},
			ReadOnly: true,
			Seconds:  backupTimeoutSeconds,
			Local:    writeBackup,
		},
	}
}

// writeBackup downloads a backup from a node, and keeps it if it is complete.
func writeBackup(ctx context.Context, l *Line) error {
	path, keep := l.Args[0], 0
	dir := ""
	switch info, err := os.Stat(path); {
	case path == stdioPath: // even if a file has that name
	case err != nil: // the file does not exist yet, or writing it will report the error
	case info.IsDir():
		dir, path = path, filepath.Join(path, backupPrefix+time.Now().UTC().Format("20060102T150405Z")+backupSuffix)
	case !info.Mode().IsRegular():
		return client.Fail(api.ExitUsage, "%s is neither a regular file nor a directory, and the backup would replace it. To write to it, use 'backup - > %s'", path, path)
	default:
		if path, err = filepath.EvalSymlinks(path); err != nil { // preserve a symlink
			return client.Fail(api.ExitData, "%v", err)
		}
	}
	if text := l.option("keep"); text != "" {
		var err error
		if keep, err = strconv.Atoi(text); err != nil || keep < 1 || dir == "" {
			return client.Fail(api.ExitUsage, "--keep must be at least 1, and the path must be an existing directory")
		}
	}
	rate := l.option("rate")
	if rate == "" {
		rate = strconv.Itoa(defaultBackupRate)
	}
	download, err := l.Nodes.Download(ctx, api.BackupPath+"?rate="+rate)
	if err != nil {
		return err
	}
	defer download.Close()
	if path == stdioPath {
		if _, err := backup.Check(io.TeeReader(download, l.Print.Binary())); err != nil {
			return client.Fail(api.ExitUnavailable, "%v\nThe output is not a valid backup.", err)
		}
		return nil
	}
	contents, bytes, err := saveBackup(path, download)
	if err != nil {
		return client.Fail(api.ExitUnavailable, "%v\nNo backup was written.", err)
	}
	l.Print.Summaryf("Backed up all definitions, and %s from %s, to %s (%.1f MiB)",
		formatCount(contents.Messages, "message"), describeSources(contents), path, float64(bytes)/(1<<20))
	if keep > 0 {
		return removeOldBackups(dir, keep)
	}
	return nil
}

// describeSources counts the queues and streams that have messages in a backup.
func describeSources(contents *backup.Contents) string {
	var queues, streams uint64
	for _, q := range contents.Queues {
		if q.Kind != backup.KindStream {
			queues++
		} else if q.Messages > 0 {
			streams++
		}
	}
	text := formatCount(queues, "non-empty queue")
	if contents.Streams {
		text += " and " + formatCount(streams, "non-empty stream")
	}
	return text
}

// saveBackup writes a temporary file, and renames it once it is complete and synced. The file contains
// password hashes and all users' messages, so only its owner can read it.
func saveBackup(path string, src io.Reader) (contents *backup.Contents, bytes int64, err error) {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*"+partSuffix)
	if errors.Is(err, os.ErrNotExist) {
		return nil, 0, fmt.Errorf("the directory %s does not exist", filepath.Dir(path))
	}
	if err != nil { // omit the temporary name, which the operator never gave
		return nil, 0, fmt.Errorf("cannot create a file in %s: %w", filepath.Dir(path), cmp.Or(errors.Unwrap(err), err))
	}
	defer os.Remove(f.Name()) // no effect after the rename
	defer f.Close()
	if contents, err = backup.Check(io.TeeReader(src, f)); err != nil {
		return nil, 0, err
	}
	if err := f.Sync(); err != nil {
		return nil, 0, err
	}
	if bytes, err = f.Seek(0, io.SeekEnd); err != nil {
		return nil, 0, err
	}
	if err := f.Close(); err != nil {
		return nil, 0, err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return nil, 0, err
	}
	if dir, err := os.Open(filepath.Dir(path)); err == nil {
		_ = dir.Sync() // not supported everywhere; a power loss may then undo the rename
		dir.Close()
	}
	return contents, bytes, nil
}

// The names of backups that are written to a directory.
const (
	backupPrefix = "warren-"
	backupSuffix = ".backup"
	partSuffix   = ".part" // of an incomplete backup
	// abandonedPartAge is the age at which an unmodified partial file is considered abandoned.
	abandonedPartAge = time.Hour
)

// removeOldBackups deletes all but the newest keep backups in a directory, whose names sort by time. It also
// deletes abandoned partial files.
func removeOldBackups(dir string, keep int) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return client.Fail(api.ExitData, "%v", err)
	}
	var abandoned []os.DirEntry
	for _, e := range entries {
		if name := e.Name(); strings.HasPrefix(name, "."+backupPrefix) && strings.HasSuffix(name, partSuffix) {
			if info, err := e.Info(); err == nil && info.Mode().IsRegular() && time.Since(info.ModTime()) > abandonedPartAge {
				abandoned = append(abandoned, e)
			}
		}
	}
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool {
		return !e.Type().IsRegular() || !strings.HasPrefix(e.Name(), backupPrefix) || !strings.HasSuffix(e.Name(), backupSuffix)
	})
	for _, e := range append(abandoned, entries[:max(len(entries)-keep, 0)]...) {
		if err := os.Remove(filepath.Join(dir, e.Name())); err != nil {
			return client.Fail(api.ExitData, "The backup was written, but an old backup could not be deleted: %v", err)
		}
	}
	return nil
}
