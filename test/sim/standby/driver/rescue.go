package driver

import (
	"bytes"
	"net/http"
	"time"

	"warren/management/api"
	"warren/management/backup"
	"warren/test/sim/remote"
	"warren/test/sim/standby/model"
)

// backUpFormerPrimary returns a backup of the cluster that the last promotion has superseded. It returns nil unless
// that cluster still has the state from which the promoted one was copied.
func (o *operator) backUpFormerPrimary() (file []byte) {
	b := o.site(o.primary).branch
	if !o.isSuperseding || b.Restore != nil || b.Incomplete || b.Parent != o.site(1-o.primary).branch || !o.awaitSuperseded() {
		return nil
	}
	o.retry("make a backup", func() (err error) {
		file, err = remote.RequestRaw(o.Clusters[1-o.primary], o.node, http.MethodPost, api.BackupPath+"?rate=0", nil)
		return err
	})
	return file
}

// rescue restores a former primary's backup into the drained primary, whose final consumers are still running.
func (w *workload) rescue(side int, file []byte) error {
	var drained int
	w.record(func(h *model.History) { drained = len(h.Deliveries) })
	for range 2 { // the second restore must add nothing
		if err := w.restoreBackup(side, file); err != nil {
			return err
		}
		time.Sleep(quietTime)
	}
	w.record(func(h *model.History) { h.Rescue = &model.Rescue{FirstDelivery: drained} })
	return nil
}

func (w *workload) restoreBackup(side int, file []byte) error {
	contents, err := backup.Check(bytes.NewReader(file))
	if err != nil {
		return err
	}
	post := func(path string, body []byte) ([]byte, error) {
		return remote.RequestRaw(w.Clusters[side], 0, http.MethodPost, path, body)
	}
	plan, err := backup.NewPlan(contents, backup.Automatic, post)
	if err != nil {
		return err
	}
	isWanted := func(q *backup.Queue) bool { return q.VHost == vhost && model.IsRescued(q.Name) }
	return plan.EachPiece(bytes.NewReader(file), isWanted, func(_ *backup.Queue, p *backup.Piece) (bool, error) {
		_, err := post(plan.UploadPath(true), p.Bytes())
		return err == nil, err
	})
}
