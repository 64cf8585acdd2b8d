package management

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"time"

	"warren/fsm/fork"
	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/internal/typed"
	"warren/management/api"
	"warren/management/backup"
	"warren/mq"
)

// Backups captures and restores messages.
type Backups interface {
	backup.Cluster
	// RestoreMessages enqueues messages from a backup, each at most once; sourceID identifies their source
	// queue. It returns the number enqueued, after the commit.
	RestoreMessages(ctx context.Context, target *meta.Queue, sourceID uint64, messages []mq.Stored) (enqueued int, err error)
	// RestoreStream is like RestoreMessages for consecutive parts of a stream. complete is false if the
	// stream cannot accept all parts, because it has other messages or publishers, or lacks earlier parts.
	RestoreStream(ctx context.Context, target *meta.Queue, sourceID uint64, parts []stream.Part) (enqueued int, complete bool, err error)
	// RescueStream is like RestoreMessages for the chunks of a stream, which get new offsets.
	RescueStream(ctx context.Context, target *meta.Queue, sourceID uint64, parts []stream.Part) (enqueued int, err error)
	// Holds reports for each message whether it is still in its queue or stream.
	Holds(ctx context.Context, messages []fork.Message) ([]bool, error)
	// ListUndone lists some of the messages that an undo has brought back to a queue, from a seq on.
	ListUndone(ctx context.Context, q *meta.Queue, from mq.Seq) (fork.UndonePage, error)
	// FindRestoreProblem says which length limit would drop messages after RestoreMessages, or returns "".
	FindRestoreProblem(ctx context.Context, target *meta.Queue, sourceID uint64, messages []mq.Stored) (string, error)
}

const (
	// backupsMax limits the concurrent backups and restores. Each has requests of at most backup.PieceBytes in weight.
	backupsMax = 4
	// backupStallTimeout is how long the client may stop reading a backup.
	backupStallTimeout = 5 * time.Minute
	// pieceTimeout limits the upload of a piece, and separately its restoration.
	pieceTimeout = time.Minute
	// backupRateMax is the highest rate that can be requested, in MiB per second.
	backupRateMax = 1 << 20
	// omittedHeader holds the number of queues and streams that a backup omits.
	omittedHeader = "Warren-Omitted"
	// pointHeader holds the replication point of a standby's backup, and warningHeader why a backup is outdated.
	pointHeader   = "Warren-Replication-Point"
	warningHeader = "Warren-Warning"
	// questionBytesMax limits a backup.Question.
	questionBytesMax = 8 << 20
)

// requireBackupAccess admits only administrators, because a backup contains all users' messages. It also
// enforces backupsMax.
func (s *Server) requireBackupAccess(serve func(http.ResponseWriter, *http.Request, *operator)) http.HandlerFunc {
	return s.requireControlAccess(func(w http.ResponseWriter, r *http.Request, o *operator) {
		if !o.Has("administrator") {
			s.source.API.Note(mq.Event{
				Action: "command", By: mq.Author{User: o.Name, Address: r.RemoteAddr, Via: "ctl"}, Object: path.Base(r.URL.Path), Result: mq.EventRefused,
				Reason: "the command requires the tag administrator, which the user does not have",
			})
			writeUnauthorized(w, r, "Not administrator user")
			return
		}

		weight := weightOf(r)
		if !s.backupWeights.TryAcquire(weight) {
			writeControlError(w, http.StatusServiceUnavailable, api.Refused(api.ExitUnavailable, "%d backups or restores are already running on this node; wait for one to finish", backupsMax))
			return
		}
		defer s.backupWeights.Release(weight)

		if !s.source.Metadata.View().Initialized() {
			writeControlError(w, http.StatusServiceUnavailable, s.errNotInitialized())
			return
		}
		if s.requireCurrentMetadata(w, r) {
			serve(w, r, o)
		}
	})
}

// weightOf counts a backup, and a body of unknown size, as a whole piece.
func weightOf(r *http.Request) int64 {
	if r.ContentLength < 0 || r.URL.Path == api.BackupPath {
		return backup.PieceBytes
	}
	return backup.Weight(r.ContentLength)
}

// serveBackup streams a backup. On failure it aborts the connection.
func (s *Server) serveBackup(w http.ResponseWriter, r *http.Request, o *operator) {
	rate, err := strconv.Atoi(r.URL.Query().Get("rate"))
	if err != nil || rate < 0 || rate > backupRateMax {
		writeControlError(w, http.StatusBadRequest, api.Refused(api.ExitUsage, "rate must be from 0 (no limit) to %d MiB per second", backupRateMax))
		return
	}
	partial, err := typed.Bool(cmp.Or(r.URL.Query().Get("partial"), "false"))
	if err != nil {
		writeControlError(w, http.StatusBadRequest, api.Refused(api.ExitUsage, "partial must be true or false"))
		return
	}
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // the request's read deadline would cancel the context
	_ = control.SetWriteDeadline(time.Now().Add(backupStallTimeout))
	author := mq.Author{User: o.Name, Address: r.RemoteAddr, Via: "ctl"}
	start := time.Now()
	st, err := s.source.API.Status.Status(r.Context(), 0)
	var snapshot *backup.Snapshot
	if err == nil {
		snapshot, err = backup.Begin(r.Context(), s.source.Backups, st.Cluster, st.Version, partial)
	}
	if err != nil {
		s.log.Warn("backup failed", "operator", o.Name, "err", err)
		code, apiErr := toAPIError(err)
		writeControlError(w, code, apiErr)
		return
	}
	defer snapshot.Close(r.Context())
	snapshot.Clock = s.source.Metadata.Clock()
	s.source.API.Note(mq.Event{Action: "command", By: author, Object: "backup", Result: mq.EventDone})
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set(omittedHeader, strconv.Itoa(len(snapshot.Omitted)))
	if pointMs := snapshot.Source.PointMs; pointMs != 0 {
		w.Header().Set(pointHeader, time.UnixMilli(pointMs).UTC().Format(time.RFC3339Nano))
	}
	if warning := snapshot.Source.Warning(); warning != "" {
		w.Header().Set(warningHeader, warning)
		s.log.Warn("backing up outdated data", "operator", o.Name, "reason", warning)
	}
	out := &rateLimitedWriter{ctx: r.Context(), w: w, control: control, bytesPerSecond: float64(rate) * (1 << 20)}
	messages, err := snapshot.Write(r.Context(), out)
	if err != nil {
		s.log.Warn("backup aborted", "operator", o.Name, "bytes", out.bytesWritten, "err", err)
		_ = control.Flush()         // the buffered data contains the reason
		panic(http.ErrAbortHandler) // otherwise the client would see a complete response
	}
	s.log.Info("backup completed", "operator", o.Name, "messages", messages, "omitted_queues", len(snapshot.Omitted), "bytes", out.bytesWritten, "took", time.Since(start))
}

// rateLimitedWriter limits the write rate, and times out if the client stops reading.
type rateLimitedWriter struct {
	ctx            context.Context
	w              io.Writer
	control        *http.ResponseController
	bytesPerSecond float64 // 0 for no limit
	bytesWritten   int64
	nextWriteAt    time.Time
}

func (p *rateLimitedWriter) Write(b []byte) (int, error) {
	if now := time.Now(); p.nextWriteAt.Before(now) {
		p.nextWriteAt = now
	}
	if p.bytesPerSecond > 0 {
		p.nextWriteAt = p.nextWriteAt.Add(time.Duration(float64(len(b)) / p.bytesPerSecond * float64(time.Second)))
	}
	_ = p.control.SetWriteDeadline(time.Now().Add(backupStallTimeout))
	n, err := p.w.Write(b)
	if p.bytesWritten += int64(n); err != nil {
		return n, err
	}
	wait := time.NewTimer(time.Until(p.nextWriteAt))
	defer wait.Stop()
	select {
	case <-wait.C:
	case <-p.ctx.Done():
	}
	return n, p.ctx.Err()
}

// serveCompare answers a backup.Question.
func (s *Server) serveCompare(w http.ResponseWriter, r *http.Request, _ *operator) {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(2 * pieceTimeout))
	_ = control.SetWriteDeadline(time.Now().Add(3 * pieceTimeout))
	var question backup.Question
	var messages []fork.Message
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, questionBytesMax)).Decode(&question)
	if err == nil {
		messages, err = fork.ParseMessages(question.Messages)
	}
	if err != nil {
		writeControlError(w, http.StatusBadRequest, api.Refused(api.ExitData, "the request is malformed: %v", err))
		return
	}
	if question.Undone != nil {
		s.serveUndone(w, r, question.Undone)
		return
	}
	if len(messages) == 0 {
		writeJSON(w, http.StatusOK, backup.Relate(s.source.Metadata.View(), &question))
		return
	}
	held, err := s.compareMessages(r.Context(), messages)
	if err != nil {
		code, apiErr := toAPIError(err)
		writeControlError(w, code, apiErr)
		return
	}
	writeJSON(w, http.StatusOK, backup.Answer{Held: held})
}

func (s *Server) serveUndone(w http.ResponseWriter, r *http.Request, question *backup.UndoneQuestion) {
	target := question.Queue.Find(s.source.Metadata.View())
	if target == nil || target.Role != meta.ClientQueue || target.IsStream() {
		writeJSON(w, http.StatusOK, backup.Answer{})
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), pieceTimeout)
	defer cancel()
	page, err := s.source.Backups.ListUndone(ctx, target, question.FirstSeqIn(target))
	if errors.Is(err, context.DeadlineExceeded) {
		err = errComparisonTimeout
	}
	if err != nil {
		code, apiErr := toAPIError(err)
		writeControlError(w, code, apiErr)
		return
	}
	writeJSON(w, http.StatusOK, backup.Answer{Undone: page})
}

var errComparisonTimeout = api.Refused(api.ExitUnavailable, "timed out comparing the backup with a queue")

func (s *Server) compareMessages(ctx context.Context, messages []fork.Message) ([]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, pieceTimeout)
	defer cancel()
	held, err := s.source.Backups.Holds(ctx, messages)
	if errors.Is(err, context.DeadlineExceeded) {
		err = errComparisonTimeout
	}
	return held, err
}

// serveRestore restores one piece of a backup into its queue.
func (s *Server) serveRestore(w http.ResponseWriter, r *http.Request, o *operator) {
	if e := s.source.Metadata.View().PassiveError(); e != nil {
		writeControlError(w, http.StatusBadRequest, api.Refused(api.ExitData, "%s", e.Text)) // the command retries after ExitUnavailable
		return
	}
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(pieceTimeout))
	_ = control.SetWriteDeadline(time.Now().Add(3 * pieceTimeout))
	b, err := io.ReadAll(http.MaxBytesReader(w, r.Body, backup.PieceBytesMax))
	if err != nil {
		writeControlError(w, http.StatusBadRequest, api.Refused(api.ExitData, "failed to read the backup data: %v", err))
		return
	}
	_ = control.SetReadDeadline(time.Time{})
	p, err := backup.ReadPiece(b)
	if err != nil {
		writeControlError(w, http.StatusBadRequest, api.Refused(api.ExitData, "%v", err))
		return
	}
	sourceQueue := &p.Queue
	target := sourceQueue.Find(s.source.Metadata.View())
	if target == nil {
		writeJSON(w, http.StatusOK, api.Restored{Missing: true})
		return
	}
	p.ShiftExpiry(s.now().UnixMilli())
	ctx, cancel := context.WithTimeout(r.Context(), pieceTimeout)
	defer cancel()
	result, err := s.restorePiece(ctx, p, target, r.URL.Query())
	if err != nil {
		if s.restoreFailures.Due(err.Error(), time.Minute) {
			s.log.Warn("failed to restore messages", "vhost", sourceQueue.VHost, "queue", sourceQueue.Name, "operator", o.Name, "err", err)
		}
		if errors.Is(err, context.DeadlineExceeded) {
			err = api.Refused(api.ExitUnavailable, "timed out restoring the messages of %v", sourceQueue)
		}
		code, apiErr := toAPIError(err)
		writeControlError(w, code, apiErr)
		return
	}
	writeJSON(w, http.StatusOK, result)
}

func (s *Server) restorePiece(ctx context.Context, p *backup.ParsedPiece, target *meta.Queue, query url.Values) (r api.Restored, err error) {
	isRescue := query.Get(backup.RescueParameter) == "true"
	source := binary.LittleEndian.Uint64(p.ID[:]) ^ p.Queue.ID
	switch isStream := p.Queue.Kind == backup.KindStream; {
	case isStream && !target.IsStream():
		r.Conflict = "the cluster has a queue of that name"
	case !isStream && target.IsStream():
		r.Conflict = "the cluster has a stream of that name"
	case isStream && isRescue:
		r.Entered, err = s.source.Backups.RescueStream(ctx, target, source, p.Parts)
	case isStream:
		var complete bool
		if r.Entered, complete, err = s.source.Backups.RestoreStream(ctx, target, source, p.Parts); !complete {
			r.Conflict = "it has messages that are not from this backup, a named publisher has queried its publishing ID, or it was recreated during the restore"
		}
	default:
		return s.restoreMessages(ctx, p, target, source, query.Get(backup.CheckParameter) == "true")
	}
	return r, err
}
