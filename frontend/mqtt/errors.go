package mqtt

import (
	"context"
	"errors"
	"strconv"
	"time"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
	"warren/mq"
	core "warren/mq/mqtt"
)

const (
	// reasonStringBytesMax limits the text of a Reason String, which may quote the client's input.
	reasonStringBytesMax = 512
	// takeoverGrace is how long a connection goes on after a takeover has begun. A client that reconnects at once
	// can overtake the last packets of its previous connection, and ignoring their DISCONNECT would publish the will.
	// The new connection waits until this one has ended.
	takeoverGrace = 200 * time.Millisecond
)

// fault is an error in the two forms that a connection needs.
type fault struct {
	reason wire.Reason // for the client
	cause  *mq.Error   // for the log, the counters and the audit trail; the client may see its Text
	// action names the packet that failed, if the reader may have gone on to others.
	action string
}

func (f *fault) Error() string { return f.cause.Text }

// faultOf converts the error of an action. A *wire.Error keeps its reason code.
func (c *connection) faultOf(err error, action string) *fault {
	if f, ok := errors.AsType[*fault](err); ok {
		return f
	}
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return &fault{reason: e.Reason, cause: &mq.Error{Code: codeOf(e.Reason), Text: e.Text}}
	}
	if errors.Is(err, context.Canceled) {
		err = mq.Errorf(mq.InternalError, "the connection ended while it waited for the broker")
	}
	e := c.conn.ClientError(err, action)
	f := &fault{reason: wire.ImplementationSpecificError, cause: e}
	switch {
	case e == frontend.ErrBusy:
		f.reason = wire.ServerBusy
	case e.Cause == mq.LoginExpired:
		f.reason = wire.MaximumConnectTime
	case e.Cause == mq.QueueLimit, e.Code == mq.ResourceError:
		f.reason = wire.QuotaExceeded
	case e.Code == mq.AccessRefused, e.Code == mq.NotAllowed:
		f.reason = wire.NotAuthorized
	case e.Code == mq.ConnectionForced && c.conn.ServerStopping():
		f.reason = wire.ServerShuttingDown
	case e.Code == mq.ConnectionForced:
		f.reason = wire.AdministrativeAction
	case e.Code == mq.InternalError:
		f.reason = wire.ServerUnavailable
	}
	return f
}

// codeOf returns the code under which a reason is logged and counted.
func codeOf(r wire.Reason) mq.Code {
	switch r {
	case wire.NotAuthorized, wire.BadUserNameOrPassword, wire.BadAuthenticationMethod:
		return mq.AccessRefused
	case wire.MalformedPacket, wire.PacketTooLarge:
		return mq.FrameError
	case wire.QuotaExceeded:
		return mq.ResourceError
	case wire.SessionTakenOver, wire.AdministrativeAction, wire.KeepAliveTimeout:
		return mq.ConnectionForced
	case wire.ServerBusy, wire.ServerUnavailable:
		return mq.InternalError
	}
	return mq.CommandInvalid
}

// reasonIn returns the closest reason code that a packet may carry.
func (f *fault) reasonIn(t wire.Type) wire.Reason {
	switch {
	case f.reason.ValidIn(t):
		return f.reason
	case f.reason == wire.ServerUnavailable && t == wire.TypeDisconnect:
		return wire.ServerBusy
	case (f.reason == wire.ServerShuttingDown || f.reason == wire.AdministrativeAction) && t == wire.TypeConnack:
		return wire.ServerUnavailable
	}
	return wire.UnspecifiedError
}

// properties returns a Reason String with the fault's text.
func (f *fault) properties() wire.Properties {
	text := f.cause.Text[:min(len(f.cause.Text), reasonStringBytesMax)]
	if !wire.ValidString([]byte(text)) {
		text = strconv.QuoteToASCII(text)
	}
	return wire.Properties(nil).WithString(wire.ReasonString, text)
}

// reportRefusal converts the error of a request that fails without ending the connection, and audits it. Only a
// connection's first refusal is logged, so that a client cannot flood the log.
func (c *connection) reportRefusal(err error, action string) *fault {
	f := c.faultOf(err, action)
	why := c.conn.Audit(f.cause, action)
	if !c.refusalLogged.Swap(true) {
		c.conn.Log.Warn("refused an MQTT request; further refusals on this connection are not logged",
			"packet", action, "err", f.cause.Error(), why)
	}
	return f
}

// disconnectsOn reports whether the connection must close after it has refused a request for a reason.
func (c *connection) disconnectsOn(r wire.Reason) bool {
	return r == wire.NotAuthorized && !c.config.KeepUnauthorized
}

// sessionEnded closes a connection that has lost its session.
func (c *connection) sessionEnded(end core.End) {
	switch end {
	case core.TakenOver:
		time.AfterFunc(takeoverGrace, func() { c.close(wire.Errorf(wire.SessionTakenOver, "another connection uses this client identifier")) })
	case core.Deleted:
		c.close(wire.Errorf(wire.AdministrativeAction, "an operator has deleted the session"))
	default:
		c.close(wire.Errorf(wire.ServerUnavailable, "this node has lost contact with the cluster; connect to another one"))
	}
}
