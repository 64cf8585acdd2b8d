package membership

import (
	"context"
	"crypto/rand"
	"time"

	"warren/fsm/meta"
)

// endDrainTimeout limits one attempt to end an expired drain.
const endDrainTimeout = 3 * time.Second

// DrainUntilRestart is like Drain, but the mode ends when the node starts again, as in RabbitMQ. It does not
// shorten a lasting drain or a shrink, and reports whether it has found one.
//
// The metadata holds a token that only this process knows. The drain therefore expires however the process
// ends, and also if its entry commits only after the restart.
func (m *Maintenance) DrainUntilRestart(ctx context.Context) (lasts bool, err error) {
	err = m.drain(ctx, func(v *meta.View) []meta.Op {
		lasts = m.hasLastingDrain(v)
		if lasts {
			return nil
		}
		token := m.token.Load()
		if token == nil {
			text := rand.Text()
			token = &text
			m.token.Store(token)
		}
		return []meta.Op{meta.BeginMaintenanceUntilRestart(m.id, *token)}
	})
	return lasts, err
}

// Continue keeps the drain of an earlier node of this process, because the operator's restart is still to come.
func (m *Maintenance) Continue(previous *Maintenance) { m.token.Store(previous.token.Load()) }

// EndExpiredDrain ends a DrainUntilRestart from before the restart. It decides by the current metadata, because a
// replay of the log also shows drains that were made lasting afterwards.
func (m *Maintenance) EndExpiredDrain(ctx context.Context) error {
	if !m.hasExpiredDrain(m.view()) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, endDrainTimeout)
	defer cancel()
	return m.changeMode(ctx, func(v *meta.View) []meta.Op {
		if !m.hasExpiredDrain(v) {
			return nil
		}
		m.log.Info("leaving maintenance mode, because the node has restarted")
		return meta.EndMaintenance(m.id)
	})
}

// WarnOfLastingDrain logs that a starting node will serve no clients.
func (m *Maintenance) WarnOfLastingDrain() {
	if m.hasLastingDrain(m.view()) {
		m.log.Warn("the node is still in maintenance mode, and refuses clients until you run 'warren ctl revive'")
	}
}

func (m *Maintenance) hasLastingDrain(v *meta.View) bool {
	_, untilRestart := v.MaintenanceToken(m.id)
	return v.IsLeaving(m.id) || v.InMaintenance(m.id) && !untilRestart
}

func (m *Maintenance) hasExpiredDrain(v *meta.View) bool {
	if !v.InMaintenance(m.id) || m.hasLastingDrain(v) {
		return false
	}
	stored, _ := v.MaintenanceToken(m.id)
	own := m.token.Load()
	return own == nil || *own != stored
}
