package driver

import (
	"errors"
	"net/http"
	"strings"

	"warren/management/api"
	"warren/test/sim/remote"
	"warren/test/sim/standby/model"
)

const repairVerb = "accept_restore"

func asksForRepair(err error) bool { return err != nil && strings.Contains(err.Error(), repairVerb) }

// awaitStart waits until a restored cluster is ready. It repairs one that tells its clients to do so.
//
// A passive cluster tells only its operator, and a standby must heal by itself. It cannot if its role has changed
// since the first image, or if it is cut off for a promotion, which then repairs it.
func (o *operator) awaitStart(b *model.Branch, changedRole, promotes bool) {
	c := o.Clusters[b.Side]
	o.retry("start from its disks", func() error {
		notReady := c.CheckReadiness()
		refusal := remote.CallOnce(c, o.node, "/")
		isPassiveMismatch := refusal != nil && asksForRepair(notReady)
		switch {
		case asksForRepair(refusal), isPassiveMismatch && changedRole:
			return errors.Join(refusal, o.repair(b))
		case isPassiveMismatch && promotes:
			return nil
		}
		return notReady
	})
}

// repair accepts the losses of the latest restore of a branch's side.
func (o *operator) repair(b *model.Branch) error {
	r := o.restores[b.Side]
	if r == nil {
		return errors.New("it asks for a repair, but was never restored")
	}
	if !b.Repaired {
		b.Repaired, r.RepairedAt = true, o.Now()
	}
	request := api.Request{Verb: repairVerb, Options: map[string]string{"force": "true"}}
	return remote.Request(o.Clusters[b.Side], o.node, http.MethodPost, api.ControlPath, request, nil)
}
