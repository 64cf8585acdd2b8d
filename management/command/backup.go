package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"warren/internal/typed"
	"warren/management/api"
	"warren/management/backup"
	"warren/management/client"
	"warren/storage/vfs"
)

const (
	// backupTimeoutSeconds is the default timeout of a backup or restore.
	backupTimeoutSeconds = 24 * 60 * 60
	// defaultBackupRate is the default read rate of a backup, in MiB per second.
	defaultBackupRate = 20
	// storedReportTimeout limits the report that follows a backup.
	storedReportTimeout = 10 * time.Second
)

func backupCommands() []Command {
	return []Command{
		{
			Name: "backup", Group: GroupBackup, Args: "<path>",
			Help: "Back up definitions and the messages of durable queues and streams",
			Details: "The backup covers the entire cluster and runs while clients keep working. It contains password hashes and the passwords of links, " +
				"so the file is created readable only by its owner.\n" +
				"<path> is a file, an existing directory, or - for standard output. In a directory, the file is named warren-DATE.backup.\n" +
				"If queues or streams are unavailable, the command names them and fails. With --partial, it omits their messages, and names them " +
				"in its output and in the file. In a directory, such a file is named warren-DATE.partial-backup, and --keep counts it separately.\n" +
				"On a standby, the command prints the replication point, and warns if that is more than 30 seconds old. --keep counts such backups separately too, " +
				"and deletes no file that has newer data.",
			Examples: []string{"backup all.backup", "backup --keep 7 /backups", "backup - > all.backup"},
			NumArgs:  Count{1, 1}, WritesFile: true,
			Options: []Option{
				{Name: "rate", Integer: true, Unit: typed.Mebibytes, Value: "<MiB>", Help: "Read at most this many MiB per second; 0 is unlimited (default 20)"},
				{Name: "keep", Integer: true, Value: "<n>", Help: "Delete all but the newest n backups in the directory"},
				{Name: "partial", Default: false, Help: "Omit the messages of unavailable queues and streams instead of failing"},
			},
			ReadOnly: true,
			Seconds:  backupTimeoutSeconds,
			Local:    writeBackup,
		},
	}
}

// writeBackup downloads a backup from a node, and keeps it if it is valid.
func writeBackup(ctx context.Context, l *Line) error {
	path, keep := l.Args[0], 0
	dir := ""
	switch info, err := os.Stat(path); {
	case path == stdioPath: // even if a file has that name
	case err != nil: // the file does not exist yet, or writing it will report the error
	case info.IsDir():
		dir, path = path, filepath.Join(path, backupPrefix+time.Now().UTC().Format(backupTimeLayout)+backupSuffix)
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
	query := "?rate=" + rate
	if l.Switch("partial") {
		query += "&partial=true"
	}
	download, err := l.Nodes.Download(ctx, api.BackupPath+query)
	if err != nil {
		return err
	}
	defer download.Close()
	if path == stdioPath {
		contents, err := backup.Check(io.TeeReader(download, l.Print.Binary()))
		if err != nil {
			return client.Fail(api.ExitUnavailable, "%v\nThe output is not a valid backup.", err)
		}
		l.warnIfOutdated(&contents.Source)
		l.warnAboutOmitted(contents.Omitted)
		l.reportStored(ctx, contents)
		return nil
	}
	contents, bytes, err := saveBackup(filepath.Dir(path), filepath.Base(path), download, func(c *backup.Contents) string {
		if c.Partial && (dir != "" || isCompleteBackup(path)) { // it may be the last copy of the omitted queues
			path = strings.TrimSuffix(path, backupSuffix) + partialBackupSuffix
		}
		return path
	})
	if err != nil {
		return client.Fail(api.ExitUnavailable, "%v\nNo backup was written.", err)
	}
	l.Print.Summaryf("Backed up all definitions, and %s from %s, to %s (%.1f MiB)",
		formatCount(contents.Messages, "message"), describeSources(contents), path, float64(bytes)/(1<<20))
	l.summarizePoint(&contents.Source)
	l.warnIfOutdated(&contents.Source)
	l.warnAboutOmitted(contents.Omitted)
	l.summarizeOmitted(contents.Omitted)
	l.reportStored(ctx, contents)
	if keep > 0 {
		return removeOldBackups(path, keep)
	}
	return nil
}

// reportStored tells a node about a backup that is complete and up to date, for its metrics.
func (l *Line) reportStored(ctx context.Context, contents *backup.Contents) {
	if contents.Partial || contents.Source.Warning() != "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, storedReportTimeout)
	defer cancel()
	_, _ = l.Nodes.Upload(ctx, api.BackupStoredPath, nil) // the backup is good anyway
}

// isCompleteBackup reports whether a file begins like a backup that omits nothing.
func isCompleteBackup(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	r, err := backup.NewReader(f)
	return err == nil && !r.Partial
}

func (l *Line) summarizePoint(source *backup.Source) {
	if source.PointMs != 0 {
		l.Print.Summaryf("The backup is from a standby. Its replication point is %s.", backup.FormatTime(source.PointMs))
	}
}

func (l *Line) warnIfOutdated(source *backup.Source) {
	if warning := source.Warning(); warning != "" {
		l.warn("%s.", warning)
	}
}

// summarizeOmitted adds a line to a command's summary if the backup lacks the messages of some queues.
func (l *Line) summarizeOmitted(omitted []backup.Queue) {
	if len(omitted) > 0 {
		l.Print.Summaryf("The backup is partial. Queues and streams whose messages it omits: %d.", len(omitted))
	}
}

// warnAboutOmitted names each queue and stream whose messages a partial backup lacks.
func (l *Line) warnAboutOmitted(omitted []backup.Queue) {
	if len(omitted) == 0 {
		return
	}
	var names strings.Builder
	for i := range omitted {
		names.WriteString("\n  " + omitted[i].Printable())
	}
	l.warn("this partial backup has the definitions of the following, but not their messages, because they were unavailable:%s", names.String())
}

// describeSources counts the queues and streams that have messages in a backup.
func describeSources(contents *backup.Contents) string {
	var queues, streams, entries uint64
	for _, q := range contents.Queues {
		switch {
		case q.Kind == backup.KindMQTT:
			entries += q.Messages
		case q.Kind != backup.KindStream:
			queues++
		case q.Messages > 0:
			streams++
		}
	}
	text := formatCount(queues, "non-empty queue")
	if contents.Streams {
		text += " and " + formatCount(streams, "non-empty stream")
	}
	if entries > 0 {
		text += ", including " + formatCount(entries, "MQTT record")
	}
	return text
}

// saveBackup writes a temporary file in dir, and renames it to the result of target once it is complete and
// synced. The file contains password hashes and all users' messages, so only its owner can read it.
func saveBackup(dir, name string, src io.Reader, target func(*backup.Contents) string) (contents *backup.Contents, bytes int64, err error) {
	f, err := os.CreateTemp(dir, "."+name+".*"+partSuffix)
	if errors.Is(err, os.ErrNotExist) {
		return nil, 0, fmt.Errorf("the directory %s does not exist", dir)
	}
	if err != nil { // omit the temporary name, which the operator never gave
		return nil, 0, fmt.Errorf("cannot create a file in %s: %w", dir, cmp.Or(errors.Unwrap(err), err))
	}
	defer os.Remove(f.Name()) // no effect after the rename
	defer f.Close()
	if contents, err = backup.Check(io.TeeReader(src, &vfs.FlushingWriter{File: vfs.Wrap(f)})); err != nil {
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
	if err := os.Rename(f.Name(), target(contents)); err != nil {
		return nil, 0, err
	}
	if dir, err := os.Open(dir); err == nil {
		_ = dir.Sync() // not supported everywhere; a power loss may then undo the rename
		dir.Close()
	}
	return contents, bytes, nil
}

// The names of backups that are written to a directory.
const (
	backupPrefix        = "warren-"
	backupTimeLayout    = "20060102T150405Z"
	backupSuffix        = ".backup"
	partialBackupSuffix = ".partial-backup" // of a backup that omits queues
	partSuffix          = ".part"           // of a file that is being written
	// abandonedPartAge is the age at which an unmodified unfinished file is considered abandoned.
	abandonedPartAge = time.Hour
)
