package logging

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"sync"
	"time"
)

// Rotation configures when a log file is rotated. The zero value never rotates.
type Rotation struct {
	Bytes    int64    // size at which the file is rotated; 0 for no limit
	Schedule Schedule // times at which the file is rotated
	Count    int      // number of old files to keep: FILE.0 is the newest, then FILE.1 and so on
	Compress bool     // keep old files as FILE.0.gz and so on
}

// Schedule is an hourly, daily, weekly or monthly time in newsyslog notation: $H30, $D0, $W0D23, $M1D0 or
// $MLD0, where L is the last day of the month. The empty Schedule never fires.
type Schedule string

var schedulePattern = regexp.MustCompile(`^\$(?:W([0-6])|M([1-9]|[12][0-9]|3[01]|[lL]))?(?:D([01]?[0-9]|2[0-3]))?(?:H([0-5]?[0-9]))?$`)

// ParseSchedule validates text and returns it as a Schedule.
func ParseSchedule(text string) (Schedule, error) {
	if text != "" && (text == "$" || !schedulePattern.MatchString(text)) {
		return "", fmt.Errorf("%q is not a time like $D0 (daily at midnight), $H30, $W0D23 or $M1D0", text)
	}
	return Schedule(text), nil
}

// next returns the first time of the schedule after t; zero if there is none.
func (s Schedule) next(t time.Time) time.Time {
	match := schedulePattern.FindStringSubmatch(string(s))
	if match == nil {
		return time.Time{}
	}
	number := func(text string) int { n, _ := strconv.Atoi(text); return n } // 0 for an empty text or L
	weekday, day, hour := match[1], match[2], match[3]
	for at := time.Date(t.Year(), t.Month(), t.Day(), t.Hour()-1, number(match[4]), 0, 0, t.Location()); ; at = at.Add(time.Hour) {
		isLastDay := at.AddDate(0, 0, 1).Day() == 1
		switch {
		case !at.After(t):
		case weekday+day+hour != "" && at.Hour() != number(hour):
		case weekday != "" && int(at.Weekday()) != number(weekday):
		case day != "" && at.Day() != number(day) && !(isLastDay && number(day) == 0):
		default:
			return at
		}
	}
}

// File is a log file that rotates. It is not safe for concurrent use.
type File struct {
	path     string
	rotation Rotation
	now      func() time.Time

	file         *os.File
	bytes        int64
	nextRotation time.Time // zero if no rotation is scheduled

	compressWG sync.WaitGroup
}

// Open opens a file for appending. Only a regular file is rotated, not a symlink such as /dev/stdout.
func Open(path string, r Rotation) (*File, error) {
	f := &File{path: path, rotation: r, now: time.Now}
	if err := f.open(); err != nil {
		return nil, err
	}
	return f, nil
}

func (f *File) open() error {
	file, err := os.OpenFile(f.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	f.file = file
	if info, err := os.Lstat(f.path); err == nil && info.Mode().IsRegular() {
		f.bytes, f.nextRotation = info.Size(), f.rotation.Schedule.next(info.ModTime())
	} else {
		f.rotation = Rotation{}
	}
	return nil
}

// Write appends lines, after rotating the file if that is due. If the rotation fails, the file keeps growing
// until the next one is due.
func (f *File) Write(lines []byte) (int, error) {
	var rotateErr error
	if f.rotation.Bytes > 0 && f.bytes >= f.rotation.Bytes || !f.nextRotation.IsZero() && !f.now().Before(f.nextRotation) {
		_ = f.file.Close() // Windows cannot rename an open file; writes are unbuffered
		rotateErr = f.archive()
		if err := f.open(); err != nil { // the rotation stays due, so the next Write tries again
			return 0, err
		}
		f.bytes, f.nextRotation = 0, f.rotation.Schedule.next(f.now())
	}
	n, err := f.file.Write(lines)
	f.bytes += int64(n)
	return n, errors.Join(rotateErr, err)
}

// Close waits until the last rotated file is compressed, and closes the current file.
func (f *File) Close() error {
	f.compressWG.Wait()
	return f.file.Close()
}

// archive renames the current file and discards the oldest file beyond Count.
func (f *File) archive() error {
	f.compressWG.Wait()
	if info, err := os.Stat(f.path); err != nil || info.Size() == 0 {
		return nil
	}
	if f.rotation.Count == 0 {
		return os.Remove(f.path)
	}
	name := func(i int) string {
		return f.path + "." + strconv.Itoa(i) + map[bool]string{true: ".gz"}[f.rotation.Compress]
	}
	freeIndex := 0
	for ; freeIndex < f.rotation.Count-1; freeIndex++ {
		if _, err := os.Lstat(name(freeIndex)); err != nil {
			break
		}
	}
	for i := freeIndex; i > 0; i-- {
		if err := os.Rename(name(i-1), name(i)); err != nil {
			return err
		}
	}
	if !f.rotation.Compress {
		return os.Rename(f.path, name(0))
	}
	// Compress in the background, so as not to block the goroutine that is logging.
	plain := f.path + ".0"
	if err := os.Rename(f.path, plain); err != nil {
		return err
	}
	to := name(0)
	f.compressWG.Go(func() { _ = compress(plain, to) }) // after a failure the plain file stays
	return nil
}

// compress replaces the file from with a gzipped copy named to.
func compress(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	out, err := os.OpenFile(to, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o640)
	if err != nil {
		return errors.Join(err, in.Close())
	}
	z := gzip.NewWriter(out)
	_, err = io.Copy(z, in)
	if err := errors.Join(err, z.Close(), out.Close(), in.Close()); err != nil {
		return err
	}
	return os.Remove(from)
}
