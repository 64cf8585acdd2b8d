package driver

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"warren/management/api"
	"warren/management/backup"
	"warren/mq/format"
	"warren/test/sim/queue/history"
)

// savedBackup is a backup, prepared for the requests that restore it.
type savedBackup struct {
	request     *history.Request
	definitions string
	queues      []savedQueue
}

type savedQueue struct {
	backup.Queue
	piece *backup.Piece
}

func (d *Driver) makeBackup(node int, r *history.Request) error {
	file, err := d.doHTTP(node, http.MethodPost, api.BackupPath+"?rate=0", nil, adminUser, adminPassword)
	if err != nil {
		return err
	}
	reader, err := backup.NewReader(bytes.NewReader(file))
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	b := &savedBackup{request: r}
	for {
		switch record, err := reader.Next(); {
		case errors.Is(err, io.EOF):
			d.backup = b
			return nil
		case err != nil:
			return err
		case record.Definitions != nil:
			b.definitions = string(record.Definitions)
		case record.Queue != nil:
			b.queues = append(b.queues, savedQueue{*record.Queue, backup.NewPiece(&reader.Header, record.Queue)})
		case record.Message != nil && b.queues[len(b.queues)-1].VHost == d.name:
			q := b.queues[len(b.queues)-1]
			q.piece.Add(record.Message)
			p, err := format.Decode(record.Message.Content)
			if err != nil {
				return err
			}
			saved := history.SavedMessage{Message: identifyMessage(d.history.Messages, &p, record.Message.Content.Body()), Deaths: parseDeaths(&p), Queue: q.Name}
			if q.Kind != backup.KindQueue {
				saved.Queue, saved.Exchange = "", q.Name
			}
			if letter := record.Message.DeadLetter; letter != nil { // a count of 0 marks a death that is not in the header yet
				saved.Deaths = append(saved.Deaths, history.Death{Queue: q.Name, Reason: letter.Reason})
			}
			r.SavedMessages = append(r.SavedMessages, saved)
		}
	}
}

// restore sends the requests of `warren restore --vhost`, for the whole vhost or for one queue.
func (d *Driver) restore(node int, r *history.Request) error {
	d.mu.Lock()
	b := d.backup
	if b != nil {
		r.Source = b.request
	}
	d.mu.Unlock()
	if b == nil {
		return errNothingToDo
	}
	args := []string{b.definitions, d.name}
	if r.Queue != "" {
		args = append(args, r.Queue)
	}
	if _, err := d.sendControlRequest(node, api.Request{Verb: string(r.Op), Args: args}); err != nil {
		return err
	}
	for _, q := range b.queues {
		if q.piece.Messages == 0 || r.Queue != "" && (q.Name != r.Queue || q.Kind != backup.KindQueue) {
			continue
		}
		response, err := d.doHTTP(node, http.MethodPost, api.RestorePath, q.piece.Bytes(), adminUser, adminPassword)
		if err != nil {
			return err
		}
		var restored api.Restored
		if err := json.Unmarshal(response, &restored); err != nil || restored.Missing {
			return errors.Join(err, fmt.Errorf("%s was not restored", q.Name))
		}
	}
	return nil
}
