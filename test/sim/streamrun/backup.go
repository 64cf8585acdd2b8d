package streamrun

import (
	"bytes"
	"errors"
	"io"
	"net/http"

	"warren/management/api"
	"warren/management/backup"
	"warren/test/sim/remote"
	"warren/test/sim/streammodel"
	"warren/test/sim/streamschedule"
)

// savedBackup is the stream in a backup, prepared for the requests that restore it.
type savedBackup struct {
	streammodel.Span
	definitions string
	pieces      []*backup.Piece
}

// partsPerPiece makes a restore take several requests.
const partsPerPiece = 7

// takeBackup downloads a backup, and keeps it if it has the stream.
func (p *program) takeBackup(node int) error {
	b := &savedBackup{Span: p.begin()}
	file, err := remote.Exchange(p.cluster, node, http.MethodPost, api.BackupPath+"?rate=0", nil)
	if err != nil {
		return err
	}
	in, err := backup.NewReader(bytes.NewReader(file))
	if err != nil {
		return err
	}
	for q := new(backup.Queue); ; {
		switch record, err := in.Next(); {
		case errors.Is(err, io.EOF):
			if b.To = p.now(); len(b.pieces) > 0 {
				p.backup = b
			}
			return nil
		case err != nil:
			return err
		case record.Definitions != nil:
			b.definitions = string(record.Definitions)
		case record.Queue != nil:
			q = record.Queue
		case record.Part != nil && q.VHost == p.vhost:
			if n := len(b.pieces); n == 0 || b.pieces[n-1].Records == partsPerPiece {
				b.pieces = append(b.pieces, backup.NewPiece(&in.Head, q))
			}
			b.pieces[len(b.pieces)-1].AddPart(*record.Part)
		}
	}
}

// restore replaces the stream with that of the latest backup, and reads it. Each piece is sent twice,
// as by a restore that is repeated.
func (p *program) restore() error {
	b := p.backup
	if b == nil {
		return nil
	}
	err := p.replace(streamschedule.Step{}, &streammodel.Break{Backup: &b.Span}, func(node int) error {
		definitions := api.Request{Verb: "restore", Args: []string{b.definitions, p.vhost, streamName}}
		err := remote.Request(p.cluster, node, http.MethodPost, api.ControlPath, definitions, nil)
		for i := 0; i < 2*len(b.pieces) && err == nil; i++ {
			_, err = remote.Exchange(p.cluster, node+i, http.MethodPost, api.RestorePath, b.pieces[i%len(b.pieces)].Bytes())
		}
		return err
	})
	if err != nil {
		return err
	}
	return p.readAll()
}
