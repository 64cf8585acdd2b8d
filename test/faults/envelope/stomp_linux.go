package envelope

import (
	"fmt"
	"io"
	"strconv"

	"warren/frontend/stomp/wire"
)

type stompConn struct{ frames *wire.Reader }

// appendSTOMP appends a frame whose headers are given as names and values in turn.
func appendSTOMP(dst []byte, command string, body []byte, headers ...string) []byte {
	f := wire.Frame{Command: command, Body: body, Headers: make([]wire.Header, 0, 8)}
	for i := 0; i < len(headers); i += 2 {
		f.Headers = append(f.Headers, wire.Header{Name: headers[i], Value: headers[i+1]})
	}
	return wire.Append(dst, wire.V12, &f)
}

func openSTOMP(socket io.ReadWriter, vhost string) (stompConn, error) {
	c := stompConn{wire.NewReader(socket, 32<<20)}
	_, err := socket.Write(appendSTOMP(nil, "CONNECT", nil, "accept-version", "1.2", "host", vhost, "login", "guest", "passcode", "guest"))
	if err == nil {
		_, err = c.nextFrame()
	}
	return c, err
}

// nextFrame returns the next frame. For an ERROR frame it returns both the frame and an error.
func (c stompConn) nextFrame() (*wire.Frame, error) {
	f, err := c.frames.Next()
	if err == nil && f.Command == "ERROR" {
		err = fmt.Errorf("the node sent ERROR: %s: %s", f.Get("message", ""), f.Body)
	}
	return f, err
}

type stompSender struct {
	stompConn
	messageCodec
	inTransaction bool
}

func newSTOMPSender(socket io.ReadWriter, m messageCodec) (sender, error) {
	c, err := openSTOMP(socket, m.load.sourceVHost())
	return &stompSender{stompConn: c, messageCodec: m}, err
}

func (s *stompSender) appendMessage(dst []byte, number, sequence int) []byte {
	headers := append(make([]string, 0, 12), "destination", "/exchange/"+s.load.entryExchange(), "persistent", "true", "amqp-message-id", idTemplate)
	if priority := s.priority(number); priority > 0 {
		headers = append(headers, "priority", strconv.Itoa(int(priority)))
	}
	if s.load.Keys > 0 {
		headers = append(headers, keyHeader, keyTemplate)
	}
	if s.load.Delay > 0 {
		headers = append(headers, "x-delay", strconv.Itoa(s.load.Delay))
	}
	switch s.load.PublishMode {
	case publishConfirms:
		headers = append(headers, "receipt", strconv.Itoa(sequence))
	case publishTx:
		if !s.inTransaction {
			dst, s.inTransaction = appendSTOMP(dst, "BEGIN", nil, "transaction", "t"), true
		}
		headers = append(headers, "transaction", "t")
	}
	start := len(dst)
	dst = appendSTOMP(dst, "SEND", s.body, headers...)
	s.writeNumber(dst[start:], len(dst)-start-len(s.body)-len("\x00\n"), number)
	return dst
}

func (s *stompSender) appendCommit(dst []byte, sequence int) []byte {
	if !s.inTransaction {
		return appendSTOMP(dst, "DISCONNECT", nil, "receipt", strconv.Itoa(sequence))
	}
	s.inTransaction = false
	return appendSTOMP(dst, "COMMIT", nil, "transaction", "t", "receipt", strconv.Itoa(sequence))
}

func (s *stompSender) nextReceipt() (receipt, error) {
	f, err := s.nextFrame()
	if err != nil {
		return receipt{}, err
	}
	sequence, err := strconv.Atoi(f.Get("receipt-id", ""))
	return receipt{sequence: sequence, cumulative: true}, err
}

type stompReceiver struct {
	stompConn
	messageCodec
	*consumer
}

func newSTOMPReceiver(socket io.ReadWriter, c *consumer) (receiver, error) {
	conn, err := openSTOMP(socket, "/")
	return &stompReceiver{conn, c.run.messages, c}, err
}

func (r *stompReceiver) appendSubscribe(dst []byte, index int) []byte {
	mode := "client-individual"
	switch r.acks {
	case ackAuto:
		mode = "auto"
	case ackMultiple:
		mode = "client"
	}
	headers := []string{"id", strconv.Itoa(index), "destination", "/amq/queue/" + r.subscriptions[index].queueName(), "ack", mode, "receipt", "r"}
	if r.prefetch > 0 {
		headers = append(headers, "prefetch-count", strconv.Itoa(r.prefetch))
	}
	if r.load.Kind == stream {
		headers = append(headers, "x-stream-offset", "first")
	}
	return appendSTOMP(dst, "SUBSCRIBE", nil, headers...)
}

func (r *stompReceiver) nextDelivery() (d delivery, err error) {
	f, err := r.nextFrame()
	for ; err == nil && f.Command == "RECEIPT"; f, err = r.nextFrame() {
		r.onSubscribed()
	}
	if err != nil {
		return d, err
	}
	d.token = f.Get("ack", "")
	if d.subscription, err = strconv.Atoi(f.Get("subscription", "")); err == nil {
		d.number, err = r.parseNumber([]byte(f.Get("amqp-message-id", "")))
	}
	if err == nil {
		err = r.checkSize(d.number, len(f.Body))
	}
	if err == nil {
		err = r.checkBody(d.number, 0, f.Body)
	}
	return d, err
}

func (r *stompReceiver) appendAck(dst []byte, d delivery) []byte {
	if r.acks == ackReject {
		return appendSTOMP(dst, "NACK", nil, "id", d.token, "requeue", "false")
	}
	return appendSTOMP(dst, "ACK", nil, "id", d.token)
}
