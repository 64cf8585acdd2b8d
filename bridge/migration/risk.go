package migration

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"warren/fsm/meta"
)

// riskKind identifies a way in which a broker could discard messages because a link uses a queue. The values
// are stored in the metadata.
type riskKind string

const (
	riskDeliveryLimit riskKind = "delivery-limit"
	riskExpiry        riskKind = "expires"
	riskHiddenLength  riskKind = "max-length"
)

// risk is an obstacle that the operator may accept for a queue. The link waits until then.
type risk struct {
	kind riskKind
	text string // what can happen, and how to rule it out
}

func (r risk) Error() string { return r.text }

// acceptedRisks lists the risks that the operator has accepted for one queue.
type acceptedRisks []riskKind

// unlessAccepted returns r as an obstacle, or nil if it is accepted.
func (a acceptedRisks) unlessAccepted(r risk) error {
	if slices.Contains(a, r.kind) {
		return nil
	}
	return r
}

// acceptedRisksOf reads a queue's accepted risks. They have a parameter of their own, which exists before the
// queue's link.
func acceptedRisksOf(v *meta.View, key objectKey) (a acceptedRisks) {
	if p := v.Parameter(key.vhost, component, riskPrefix+shortName(key.name)); p != nil {
		_ = json.Unmarshal([]byte(p.Value), &a) // cannot fail: storeOp encoded the value
	}
	return a
}

func (a acceptedRisks) storeOp(key objectKey) meta.Op {
	return meta.ParameterSet{Parameter: newParameter(key.vhost, riskPrefix+shortName(key.name), a)}
}

// assess returns a queue's risks that are not in a, and a with those added. obstacle returns the queue's first
// obstacle if the given risks are accepted. err is an obstacle that cannot be accepted.
func (a acceptedRisks) assess(obstacle func(acceptedRisks) error) (risks []risk, all acceptedRisks, err error) {
	for all = slices.Clone(a); ; {
		err = obstacle(all)
		r, isRisk := errors.AsType[risk](err)
		if !isRisk {
			return risks, all, err
		}
		risks, all = append(risks, r), append(all, r.kind)
	}
}

// withAcceptHint adds to a risk the command that accepts it. It returns other errors unchanged.
func withAcceptHint(err error, command string, key objectKey) error {
	if _, isRisk := errors.AsType[risk](err); !isRisk {
		return err
	}
	return fmt.Errorf("%w; or accept the risk with warren migrate %s --accept-risk --vhost %s %s", err, command, shellQuote(key.vhost), shellQuote(key.name))
}

// queueNotes collects remarks about queues. It prints each remark once per vhost, with the names of all its queues.
type queueNotes struct {
	order []objectKey // the name is the remark
	names map[objectKey][]string
}

func (n *queueNotes) add(key objectKey, remark string) {
	group := objectKey{key.vhost, remark}
	if n.names == nil {
		n.names = map[objectKey][]string{}
	}
	if n.names[group] == nil {
		n.order = append(n.order, group)
	}
	n.names[group] = append(n.names[group], key.name)
}

func (n *queueNotes) lines() (lines []string) {
	for _, group := range n.order {
		noun := "queue"
		if len(n.names[group]) > 1 {
			noun = "queues"
		}
		lines = append(lines, fmt.Sprintf("%s %s in vhost '%s': %s", noun, quoteNames(n.names[group]), group.vhost, group.name))
	}
	return lines
}

func quoteNames(names []string) string { return "'" + strings.Join(names, "', '") + "'" }
