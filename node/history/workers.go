package history

import (
	"slices"
	"time"

	"warren/broker/route/loss"
	"warren/management/diagnosis"
	"warren/management/timeline"
	"warren/mq"
)

// pastWorkers returns diagnosis.Past.Workers, for the vhosts that exist.
func (r *Recorder) pastWorkers() map[diagnosis.Name]diagnosis.Workers {
	v, all := r.cfg.View(), map[diagnosis.Name]diagnosis.Workers{}
	for _, e := range r.eventsOf(timeline.Consumers) {
		if e.Reason != loss.LastLeft || e.VHostVersion != v.VHostVersion(e.VHost) {
			continue
		}

		name := diagnosis.Name{VHost: e.VHost, Name: e.Object}
		series := diagnosis.Departures{First: time.UnixMilli(e.BeginMs), Last: time.UnixMilli(e.EndMs), Count: max(e.Count, 1)}
		all[name] = diagnosis.Workers{Departures: append(all[name].Departures, series)}
	}
	if len(all) == 0 {
		return nil
	}

	limits := []string{mq.Expired.String(), mq.OverLength.String(), loss.Refused}
	for _, e := range r.eventsOf(timeline.Dropped) {
		name, end := diagnosis.Name{VHost: e.VHost, Name: e.Object}, time.UnixMilli(e.EndMs)
		w, haveLeft := all[name]
		isAtLimit := e.ObjectType == "queue" && slices.Contains(limits, e.Reason)
		if haveLeft && isAtLimit && end.After(w.LastLoss) {
			w.LastLoss = end
			all[name] = w
		}
	}
	return all
}
