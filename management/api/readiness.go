package api

import (
	"errors"
	"strings"
)

// ReadinessCode classifies the reason why a node is not ready, or does not serve fully. Programs decide by it, and show
// the text beside it.
type ReadinessCode string

// The codes. Later versions may add others, for reasons that are now CodeOther.
const (
	CodeAwaitingPeers  ReadinessCode = "awaiting_peers"  // a new node can do nothing until others start
	CodeNewNode        ReadinessCode = "new_node"        // it is about to form or join its first cluster
	CodeAppStopped     ReadinessCode = "app_stopped"     // see AppStopped
	CodeMaintenance    ReadinessCode = "maintenance"     // see InMaintenance
	CodePassive        ReadinessCode = "passive"         // see Passive
	CodeHealthierNodes ReadinessCode = "healthier_nodes" // see HealthierNodes
	CodeAlarm          ReadinessCode = "alarm"           // alarms block its publishers; only in a Service
	CodeOther          ReadinessCode = "other"
)

// ReadinessError is the reason why a node is not ready.
type ReadinessError struct {
	Code   ReadinessCode
	Reason string
}

func (e *ReadinessError) Error() string { return e.Reason }

// NotReady returns a ReadinessError, or nil if the reason is empty. The code is empty if an older node gave the reason.
func NotReady(code ReadinessCode, reason string) error {
	if reason == "" {
		return nil
	}
	if code == "" {
		code = codeOfOlderNode(reason)
	}
	return &ReadinessError{code, reason}
}

// ReadinessOf returns the code of a readiness error, or "" for nil.
func ReadinessOf(err error) ReadinessCode {
	var e *ReadinessError
	switch {
	case err == nil:
		return ""
	case errors.As(err, &e):
		return e.Code
	}
	return CodeOther
}

// Readiness returns the code of NotReady, or "" if there is no such reason.
func (s *Status) Readiness() ReadinessCode { return ReadinessOf(NotReady(s.NotReadyCode, s.NotReady)) }

// Cause returns Code, or derives it if the node is too old to report one. It is "" if there is no Reason.
func (s Service) Cause() ReadinessCode { return ReadinessOf(NotReady(s.Code, s.Reason)) }

// olderNodeTexts are parts of the reasons of the releases without codes. The first that matches applies. The commands
// of those releases look for them too, so nodes must keep these words.
var olderNodeTexts = []struct {
	part string
	code ReadinessCode
}{
	{HealthierNodes, CodeHealthierNodes}, // first, because another reason follows it
	{Passive, CodePassive},
	{InMaintenance, CodeMaintenance},
	{AppStopped, CodeAppStopped},
	{"the cluster has not formed yet: found ", CodeAwaitingPeers},
	{"this node has not joined a cluster yet: it has reached no member", CodeAwaitingPeers},
	{"the cluster has not formed yet: ", CodeNewNode},
	{"this node has not joined the cluster yet: ", CodeNewNode},
	{"a memory or disk alarm blocks its publishers", CodeAlarm},
	{"the alarms of other nodes block its publishers", CodeAlarm},
}

func codeOfOlderNode(reason string) ReadinessCode {
	for _, t := range olderNodeTexts {
		if strings.Contains(reason, t.part) {
			return t.code
		}
	}
	return CodeOther
}

// hasCode is like ReadinessOf, but also accepts an error of which a caller has kept only the text.
func hasCode(err error, code ReadinessCode) bool {
	if err != nil && !errors.As(err, new(*ReadinessError)) {
		err = NotReady("", err.Error())
	}
	return ReadinessOf(err) == code
}
