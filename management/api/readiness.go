package api

import (
	"cmp"
	"errors"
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

// NotReady returns a ReadinessError, or nil if the reason is empty. An empty code means CodeOther.
func NotReady(code ReadinessCode, reason string) error {
	if reason == "" {
		return nil
	}
	return &ReadinessError{cmp.Or(code, CodeOther), reason}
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

// Cause returns Code, or CodeOther if there is none. It is "" if there is no Reason.
func (s Service) Cause() ReadinessCode { return ReadinessOf(NotReady(s.Code, s.Reason)) }
