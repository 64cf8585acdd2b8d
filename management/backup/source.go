package backup

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/management/definitions"
	"warren/mq"
)

// lagMax is the lag above which the backup of a standby is outdated.
const lagMax = 30 * time.Second

// Source describes the cluster that was backed up. The backups of older builds have only Cluster.
type Source struct {
	Cluster string        `json:"-"` // see meta.View.OriginID
	History string        `json:"history"`
	Role    meta.SiteRole `json:"role"`
	Level   int           `json:"feature_level"`
	PointMs int64         `json:"replication_point_ms,omitempty"` // of a standby
	LagMs   int64         `json:"lag_ms,omitempty"`
	Test    bool          `json:"test,omitempty"` // the cluster was promoted for a test, at PointMs

	Stamps map[mq.QueueID]queue.Stamps `json:"stamps,omitempty"`
}

// describedFile is the definitions record.
type describedFile struct {
	definitions.File
	Source Source `json:"backup_source"`
}

func parseSource(record []byte) Source {
	var file struct {
		Cluster string `json:"original_cluster_id"`
		Source  Source `json:"backup_source"`
	}
	if json.Unmarshal(record, &file) != nil {
		return Source{} // nothing is skipped, and the import reports malformed definitions
	}
	file.Source.Cluster = file.Cluster
	return file.Source
}

// ReadStart reads the Header and the Source of a backup, and verifies nothing after them.
func ReadStart(in io.Reader) (*Contents, error) {
	r, err := NewReader(in)
	if err != nil {
		return nil, err
	}
	x, err := r.Next()
	if err != nil {
		return nil, err
	}
	return &Contents{Header: r.Header, Source: parseSource(x.Definitions)}, nil
}

// DataMs returns the time after which the backup has no data.
func (c *Contents) DataMs() int64 { return cmp.Or(c.Source.PointMs, c.CreatedMs) }

// Warning says why the backup was already outdated when it was taken, or is empty.
func (s *Source) Warning() string {
	lag := time.Duration(s.LagMs) * time.Millisecond
	switch {
	case s.Test:
		return "this backup is from a standby that was promoted for a test, so it has the changes of the test instead of those of the primary"
	case s.Role == meta.SiteSuperseded:
		return "this backup is from a superseded cluster, so it lacks all that the promoted cluster has received"
	case lag > lagMax:
		return fmt.Sprintf("this backup is from a standby that was %v behind, so it lacks all that the primary confirmed after %s",
			lag.Round(time.Second), FormatTime(s.PointMs))
	}
	return ""
}

// FormatTime formats a time of a backup for operators.
func FormatTime(ms int64) string {
	return time.UnixMilli(ms).UTC().Format("2006-01-02 15:04:05.000 UTC")
}
