package driver

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"warren/management/api"
	"warren/management/backup"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/stream/model"
	"warren/test/sim/stream/ops"
)

// savedBackup is the stream in a backup, prepared for the requests that restore it.
type savedBackup struct {
	model.Span
	definitions string
	pieces      []*backup.Piece
}

// partsPerPiece is small, so that a restore takes several requests.
const partsPerPiece = 7

// takeBackup downloads a backup, and keeps it if it has the stream.
func (p *program) takeBackup(node int) error {
	b := &savedBackup{Span: p.beginSpan()}
	file, err := remote.RequestRaw(p.cluster, node, http.MethodPost, api.BackupPath+"?rate=0", nil)
	if err != nil {
		return err
	}
	reader, err := backup.NewReader(bytes.NewReader(file))
	if err != nil {
		return err
	}
	for q := new(backup.Queue); ; {
		switch record, err := reader.Next(); {
		case errors.Is(err, io.EOF):
			b.To = p.Now()
			if len(b.pieces) > 0 {
				p.backup = b
			}
			return nil
		case err != nil:
			return err
		case record.Definitions != nil:
			b.definitions = string(record.Definitions)
		case record.Queue != nil:
			q = record.Queue
		case record.Part != nil && q.VHost == p.vhost && q.Name == streamName:
			if n := len(b.pieces); n == 0 || b.pieces[n-1].Records == partsPerPiece {
				b.pieces = append(b.pieces, backup.NewPiece(&reader.Header, q))
			}
			b.pieces[len(b.pieces)-1].AddPart(*record.Part)
		}
	}
}

// restore replaces the stream with that of the latest backup, and reads it.
func (p *program) restore() error {
	b := p.backup
	if b == nil {
		return nil
	}
	restoreBreak := &model.Break{Backup: &b.Span}
	err := p.replaceStream(ops.Step{}, restoreBreak, func(node int) error {
		definitions := api.Request{Verb: "restore", Args: []string{b.definitions, p.vhost, streamName}}
		return remote.Request(p.cluster, node, http.MethodPost, api.ControlPath, definitions, nil)
	})
	results := make(chan error, len(p.restoreSteps))
	if err == nil {
		err = p.sendPieces(restoreBreak, results)
	}
	if err == nil {
		err = p.readAll()
	}
	for len(results) > 0 {
		err = errors.Join(err, <-results)
	}
	return err
}

// sendPieces uploads each piece of the backup twice, as a repeated restore would. Between pieces, it starts
// the steps that are scheduled for that point of the restore.
func (p *program) sendPieces(restoreBreak *model.Break, results chan<- error) error {
	pieces := p.backup.pieces
	for i := range 2 * len(pieces) {
		for _, s := range p.restoreSteps {
			if s.RestoredPercent*len(pieces)/100 != i {
				continue
			}
			if s.Op == ops.Publish && i < len(pieces) {
				p.withHistory(func(*model.History) { restoreBreak.Abandoned = true })
			}
			p.startDuringRestore(s, results)
		}
		var result api.Restored
		err := pollUntilSuccess(func() error {
			text, err := remote.RequestRaw(p.cluster, i, http.MethodPost, api.RestorePath, pieces[i%len(pieces)].Bytes())
			return cmp.Or(err, json.Unmarshal(text, &result))
		})
		switch refused := result.Conflict != ""; {
		case err != nil || refused && restoreBreak.Abandoned:
			return err
		case refused || result.Missing || restoreBreak.Abandoned:
			return fmt.Errorf("piece %d of %d has the result %+v (after a publisher: %t)", i, len(pieces), result, restoreBreak.Abandoned)
		}
	}
	return nil
}

// startDuringRestore starts a client during the restore. A reader continues until the restored stream has been read.
func (p *program) startDuringRestore(s ops.Step, results chan<- error) {
	if s.Op == ops.Publish {
		results <- p.perform(s)
		return
	}
	p.withHistory(func(h *model.History) {
		s.OrNext = s.OrNext && p.mayBeMissingSince == model.Never && h.BackupHasOffset(s.Name, p.backup.Span)
	})
	p.readers.Go(func() { results <- p.perform(s) })
	time.Sleep(runner.Milliseconds(s.PauseMs))
	if !s.Async {
		time.Sleep(pollInterval)
	}
}
