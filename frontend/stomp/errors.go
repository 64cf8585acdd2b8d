package stomp

import (
	"fmt"
	"strings"

	"warren/frontend/stomp/wire"
	"warren/mq"
)

// fault is an error that the client receives as an ERROR frame. The texts match RabbitMQ's where it has an
// equivalent error. The specification requires closing the connection after every ERROR, but some faults
// leave it open, as in RabbitMQ.
type fault struct {
	message, detail string
	headers         []wire.Header
	// cause is set if the fault closes the connection. Logs, counters and the audit trail use it.
	cause *mq.Error
}

func (f *fault) Error() string { return f.message + ": " + strings.TrimSpace(f.detail) }

// rejection returns a fault that rejects one frame and leaves the connection open.
func rejection(message, format string, args ...any) *fault {
	return &fault{message: message, detail: fmt.Sprintf(format, args...)}
}

// fatal returns a fault that closes the connection.
func fatal(code mq.Code, message, format string, args ...any) *fault {
	return rejection(message, format, args...).makeFatal(code)
}

// makeFatal makes a rejection close the connection.
func (f *fault) makeFatal(code mq.Code) *fault {
	if f.cause == nil {
		f.cause = &mq.Error{Code: code, Text: f.Error()}
	}
	return f
}

// brokerFault converts an error of the broker to a fault that closes the connection.
func brokerFault(e *mq.Error) *fault {
	name, _, _ := strings.Cut(e.Error(), " ")
	return &fault{message: strings.ToLower(name), detail: e.Error(), cause: e}
}

// frameFault converts a decoding error to a fault that closes the connection.
func frameFault(e *wire.Error) *fault {
	if e.TooLarge {
		return fatal(mq.FrameError, "Frame too large", "%s\n", e.Cause)
	}
	return fatal(mq.FrameError, "Malformed frame", "%s\n", e.Cause)
}

// badValueFault rejects the value of a header.
func badValueFault(name, value, want string) *fault {
	return rejection("Processing error", "Header '%s' must be %s, not %.64q\n", name, want, value)
}

// withReceiptID adds the receipt-id header, if the failed frame requested a receipt.
func (f *fault) withReceiptID(r receipt) *fault {
	if r.requested {
		f.headers = append(f.headers, wire.Header{Name: "receipt-id", Value: r.id})
	}
	return f
}

func (f *fault) encode(v wire.Version) []byte {
	headers := []wire.Header{{Name: "message", Value: f.message}, {Name: "content-type", Value: "text/plain"}, {Name: "version", Value: supportedVersions}}
	// A text message of WebSocket must be valid UTF-8.
	body := strings.ToValidUTF8(f.detail, "\uFFFD")
	return wire.Append(nil, v, &wire.Frame{Command: "ERROR", Headers: append(headers, f.headers...), Body: []byte(body)})
}
