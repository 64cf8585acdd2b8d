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

// savedBackup is a backup, and the request that made it.
type savedBackup struct {
	request *history.Request
	file    []byte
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
	var q *backup.Queue
	for {
		switch record, err := reader.Next(); {
		case errors.Is(err, io.EOF):
			d.backup = &savedBackup{r, file}
			return nil
		case err != nil:
			return err
		case record.Queue != nil:
			q = record.Queue
		case record.Message != nil && q.VHost == d.name:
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

// restore sends the requests of `warren restore --everything --vhost`, for the whole vhost or for one queue.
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
	contents, err := backup.Check(bytes.NewReader(b.file))
	if err != nil {
		return err
	}
	post := func(path string, body []byte) ([]byte, error) {
		return d.doHTTP(node, http.MethodPost, path, body, adminUser, adminPassword)
	}
	plan, err := backup.NewPlan(contents, backup.Everything, post)
	if err != nil {
		return err
	}
	args := []string{string(contents.Definitions), d.name}
	if r.Queue != "" {
		args = append(args, r.Queue)
	}
	if _, err := d.sendControlRequest(node, api.Request{Verb: string(r.Op), Args: args}); err != nil {
		return err
	}
	isSelected := func(q *backup.Queue) bool {
		if r.Queue != "" {
			return q.VHost == d.name && q.Kind == backup.KindQueue && q.Name == r.Queue
		}
		return q.VHost == d.name && q.Kind != backup.KindStream
	}
	return plan.EachPiece(bytes.NewReader(b.file), isSelected, func(q *backup.Queue, p *backup.Piece) (bool, error) {
		response, err := post(plan.UploadPath(true), p.Bytes())
		if err != nil {
			return false, err
		}
		var restored api.Restored
		if err := json.Unmarshal(response, &restored); err != nil || restored.Missing {
			return false, errors.Join(err, fmt.Errorf("%s was not restored", q.Name))
		}
		return true, nil
	})
}
