// Package rollout implements `warren server --check --rollout`. It decides whether Kubernetes may begin to replace the
// pods of a StatefulSet. It only reads from the cluster, and needs no access to the Kubernetes API.
//
// Kubernetes replaces the highest-numbered pod, waits until that is ready, and continues with the next. With
// podManagementPolicy Parallel, it disregards the lower pods meanwhile (kubernetes/kubernetes#96218).
package rollout

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"warren/management/command"
)

// Patience is the time for which a check waits for an obstacle to pass. It covers the restart of a pod, and the usual
// 30 seconds for which DNS returns its former address.
const Patience = 45 * time.Second

const (
	// requestTimeout limits a round of requests. A network policy or a lost host causes silence rather than an error.
	requestTimeout = 8 * time.Second
	retryInterval  = 2 * time.Second
)

// Plan describes a rollout.
type Plan struct {
	// Probes has the HOST:PORT of the readiness probe of each pod that exists after the rollout, from pod 0 on.
	Probes []string
	// Join and Secret lead to the cluster port of the running nodes.
	Join   []string
	Secret []byte
}

// pod is the state of one pod before the rollout.
type pod struct {
	name    string
	ordinal int // unnumbered if the name has none
	isUp    bool
}

const unnumbered = -1

// Check returns the reason for which the rollout may begin, or an error if an obstacle outlasts patience.
func (p Plan) Check(ctx context.Context, patience time.Duration) (reason string, err error) {
	deadline := time.Now().Add(patience)
	for {
		reason, err = p.checkOnce(ctx)
		if ctx.Err() != nil { // interrupted requests make running pods seem down
			return "", ctx.Err()
		}
		if err == nil || time.Now().After(deadline) {
			return reason, err
		}

		select {
		case <-time.After(retryInterval):
		case <-ctx.Done():
		}
	}
}

func (p Plan) checkOnce(ctx context.Context) (reason string, err error) {
	// The members know more than the probes. But a network policy or a new secret closes the cluster port.
	members := p.askMembers(ctx)
	pods := members.pods()
	if members == nil {
		pods = p.probePods(ctx)
	}

	first := firstToStop(pods)
	if first == nil {
		return "no pod is ready or reachable, so the upgrade may be their repair", nil
	}
	if err := command.CheckMemberVersions(members); err != nil {
		return "", err
	}
	if down := p.findBypassed(pods, first); down != nil {
		return "", fmt.Errorf("%s is down, and Kubernetes would stop %s without waiting for it", down.name, first.name)
	}
	if slices.ContainsFunc(pods, func(other pod) bool { return !other.isUp }) {
		return fmt.Sprintf("Kubernetes stops %s only when the pods above it are ready", first.name), nil
	}
	if members == nil {
		return "all pods are ready; their cluster port did not respond, so the replicas were not checked", nil
	}
	return "all nodes are up", p.checkSpare(ctx, members)
}

// firstToStop returns the running pod that Kubernetes stops first, or nil if none runs.
func firstToStop(pods []pod) (first *pod) {
	for i := range pods {
		if pods[i].isUp && (first == nil || pods[i].ordinal > first.ordinal) {
			first = &pods[i]
		}
	}
	return first
}

// findBypassed returns a pod that is down and for which Kubernetes does not wait before it stops first, or nil.
func (p Plan) findBypassed(pods []pod, first *pod) *pod {
	for i, other := range pods {
		isReplacedEarlier := first.ordinal != unnumbered && other.ordinal > first.ordinal
		remains := other.ordinal < len(p.Probes)
		if isAwaited := isReplacedEarlier && remains; !other.isUp && !isAwaited {
			return &pods[i]
		}
	}
	return nil
}

// askAll calls ask for all targets at once, and returns the results in their order.
func askAll[Target, Result any](ctx context.Context, targets []Target, ask func(context.Context, Target) Result) []Result {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	results := make([]Result, len(targets))
	var wg sync.WaitGroup
	for i, target := range targets {
		wg.Go(func() { results[i] = ask(ctx, target) })
	}
	wg.Wait()
	return results
}
