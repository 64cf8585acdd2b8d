package resource

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/amqp/wire"
	"warren/fsm/meta"
	"warren/internal/timetext"
	"warren/internal/typed"
	"warren/management/api"
	"warren/management/command"
	"warren/management/definitions"
	"warren/management/textbody"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// Messages reads and publishes messages with a user's permissions.
type Messages interface {
	command.Messages
	// Session opens an in-process client on this node. Its Publish fails instead of waiting for a blocked queue.
	Session(ctx context.Context, user mq.User, vhost string) (api.Client, error)
	// MayRead returns an mq.Error if the user may not consume from a queue.
	MayRead(ctx context.Context, user mq.User, q *meta.Queue) error
	// DeadLetters counts the dead letters in the given queues, skipping queues that the caller may not read.
	// Unless scanAll is set, a queue to which no dead-letter exchange routes is only probed, not scanned in
	// full.
	DeadLetters(ctx context.Context, caller api.Caller, queues []*meta.Queue, scanAll bool) (api.Inbox, error)
	// SampleMessages counts the dead letters among a few messages of a queue. It checks no permission.
	SampleMessages(ctx context.Context, q *meta.Queue) (api.MessageSample, error)
	// RemoveMessage deletes a message. It reports false if a consumer holds the message, or if the message is
	// no longer in the queue.
	RemoveMessage(ctx context.Context, caller api.Caller, q *meta.Queue, position uint64) (bool, error)
}

const (
	// getMessagesMax limits the messages that one request fetches.
	getMessagesMax = 1000
	// getBytesMax limits the payloads in one response. Once it is reached, the remaining messages stay in the
	// queue.
	getBytesMax = 32 << 20
	// shortStringBytesMax limits a routing key, and each string property.
	shortStringBytesMax = 255
	// expirationMsMax is the maximum TTL of a message, as for AMQP clients.
	expirationMsMax = 315_360_000_000
	// propertiesMax limits the encoded properties, so that clients accept the content header frame, which
	// also holds the body size.
	propertiesMax = wire.FrameMaxDefault - wire.FrameOverhead - 12
	// removeTimeout limits the removal of the original after an edited copy was published. It is in addition
	// to requestTimeout.
	removeTimeout = 4 * time.Second
)

func messageRoutes() []route {
	return []route{
		{"POST /api/exchanges/{vhost}/{exchange}/publish", operators, publishMessage},
		{"POST /api/queues/{vhost}/{queue}/get", operators, getMessages},
		{"POST /api/warren/queues/{vhost}/{queue}/messages/{position}/resend", operators, withLoaded((*request).queueFromPath, resendMessage)},
	}
}

// changeAsUser makes a topology change with the operator's permissions.
func (q *request) changeAsUser(vhost string, op mq.Op) error {
	_, err := q.requestAsUser(vhost, op)
	return err
}

// requestAsUser is like changeAsUser, and also returns the reply.
func (q *request) requestAsUser(vhost string, op mq.Op) (mq.Reply, error) {
	c, err := q.node.Messages.Session(q.ctx, q.operator.User, vhost)
	if err != nil {
		return mq.Reply{}, err
	}
	defer c.Close()

	reply, err := c.Change(q.ctx, op)
	q.recordFailedChange(vhost, err)
	return reply, err
}

// channelError maps an error that would close an AMQP channel to 400, even if it is an access refusal.
func channelError(err error) error {
	if mqErr := (*mq.Error)(nil); errors.As(err, &mqErr) && mqErr.Code != mq.InternalError {
		return badRequest("%v", mqErr)
	}
	return err
}

// confirmChan receives the outcome of one publish.
type confirmChan chan mq.Outcome

// Confirm implements mq.Confirmer. The channel is buffered for the single outcome.
func (c confirmChan) Confirm(_ uint64, o mq.Outcome) { c <- o }

// publishMessage publishes a message, and returns whether it was routed to a queue.
func publishMessage(q *request) (any, error) {
	x, err := q.exchangeFromPath("exchange")
	if err != nil {
		q.recordPublishToUnknownExchange()
		return nil, notFoundReason("exchange_not_found")
	}
	m, err := q.parsePublish(x.Name)
	if err != nil {
		return nil, err
	}

	c, err := q.node.Messages.Session(q.ctx, q.operator.User, x.VHost)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	outcome, err := q.publishAndWait(c, m)
	if err != nil {
		q.recordFailedPublish(x.VHost, m, err)
		return nil, channelError(err)
	}
	if outcome.Nacked() {
		return nil, badRequest("a queue rejected the message")
	}
	return object{"routed": outcome != mq.Unroutable}, nil
}

// parsePublish reads the message in the body of the request.
func (q *request) parsePublish(exchange string) (*mq.Publish, error) {
	b, err := q.parseBody()
	if err != nil {
		return nil, err
	}
	b.Require("properties", "routing_key", "payload", "payload_encoding")
	payload, err := decodePayload(b.Text("payload"), b.Text("payload_encoding"))
	if err != nil {
		return nil, err
	}

	key := b.Text("routing_key")
	p, propsErr := editProperties(basic.Properties{}, b.Object("properties"), nil)
	if err := cmp.Or(b.Err(), propsErr); err != nil {
		return nil, err
	}
	return newPublish(exchange, key, p, payload)
}

func decodePayload(text, encoding string) ([]byte, error) {
	switch encoding {
	case "base64":
		payload, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return nil, badRequest("the payload is not valid base64")
		}
		return payload, nil
	case "string", "":
		return []byte(text), nil
	}
	return nil, badRequest("Unsupported payload_encoding %s. Please use string or base64.", encoding)
}

// newPublish encodes a message, and refuses one that an AMQP client could not publish.
func newPublish(exchange, key string, p basic.Properties, payload []byte) (_ *mq.Publish, err error) {
	if len(key) > shortStringBytesMax {
		return nil, badRequest("the routing key has more than %d bytes", shortStringBytesMax)
	}
	content := format.Encode(exchange, key, p, payload)
	if format.PropertiesBytes(content) > propertiesMax {
		return nil, badRequest("the properties have more than %d bytes", propertiesMax)
	}
	m := mq.Publish{
		Content:    content,
		Persistent: p.DeliveryMode == 2, Priority: p.Priority, ExpirationMs: -1,
	}
	if p.Expiration != "" {
		if m.ExpirationMs, err = strconv.ParseInt(p.Expiration, 10, 64); err != nil || m.ExpirationMs < 0 || m.ExpirationMs > expirationMsMax {
			return nil, badRequest("invalid expiration '%s'", p.Expiration)
		}
	}
	return &m, nil
}

// resendBody is the destination of an edited message, and its differences from the original.
type resendBody struct {
	QueueID          string          `json:"queue_id"`
	Exchange         *string         `json:"exchange"`
	RoutingKey       *string         `json:"routing_key"`
	Payload          *string         `json:"payload"`
	PayloadEncoding  string          `json:"payload_encoding"`
	PayloadText      *string         `json:"payload_text"`
	Properties       json.RawMessage `json:"properties"`
	Headers          map[string]any  `json:"headers"`
	RemoveProperties []string        `json:"remove_properties"`
	RemoveHeaders    []string        `json:"remove_headers"`
}

// messageID identifies a message in the cluster.
type messageID struct {
	queue    mq.QueueID
	position uint64
}

// resendMessage publishes an edited copy of a message as the user, and deletes the original after the confirm. The
// two steps are not atomic: a failure between them leaves both messages in their queues, but never loses the
// message.
func resendMessage(q *request, x *meta.Queue) (any, error) {
	var b resendBody
	if err := q.decodeBody(&b); err != nil {
		return nil, err
	}
	// Register the message in q.activeResends before reading it. A repeated request then either finds that
	// entry, or finds that the original is gone.
	position, _ := strconv.ParseUint(q.PathValue("position"), 10, 64) // messageFromPath reports an invalid position
	id := messageID{x.ID, position}
	if _, inProgress := q.activeResends.LoadOrStore(id, true); inProgress && position > 0 {
		return nil, badRequest("another request is resending message %d; check the queue before you try again", position)
	}
	defer q.activeResends.Delete(id)
	bodyBytes := unlimitedBodyBytes
	if b.Payload != nil {
		bodyBytes = 0
	}
	original, err := q.messageFromPath(x, bodyBytes)
	if err := cmp.Or(err, checkQueueID(x, b.QueueID)); err != nil {
		return nil, err
	}
	switch {
	case b.Exchange == nil || b.RoutingKey == nil || len(*b.Exchange) > shortStringBytesMax:
		return nil, badRequest("'exchange' and 'routing_key' are required, and have at most %d bytes", shortStringBytesMax)
	case original.State == "unacknowledged" || original.State == "leaving":
		return nil, badRequest("message %d is %s, so it cannot be replaced; try again when it is ready", original.Position, original.State)
	case *b.Exchange == "" && q.view.Queue(x.VHost, *b.RoutingKey) == nil: // otherwise a CC key or a direct reply could get the publish confirmed
		return nil, badRequest("there is no queue '%s' in vhost '%s'; the original message is unchanged", *b.RoutingKey, x.VHost)
	case *b.Exchange == "" && *b.RoutingKey == x.Name && dropsHead(x): // the queue would hold both messages for a moment
		return nil, badRequest("queue '%s' has a length limit, so the edited message could displace its oldest message; send it to another queue", x.Name)
	}
	m, err := b.applyEdits(original.Content)
	if err != nil {
		return nil, err
	}
	if err := q.sendToQueue(x.VHost, m); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(q.ctx), removeTimeout) // the removal continues if the client disconnects, to avoid a duplicate
	defer cancel()
	switch removed, err := q.node.Messages.RemoveMessage(ctx, q.caller(), x, original.Position); {
	case err != nil:
		return object{"removed": false, "reason": "the removal of the original was not confirmed: " + toHTTPError(err).reason}, nil
	case !removed:
		return object{"removed": false, "reason": "the original was delivered to a consumer or left the queue before it could be removed"}, nil
	}
	q.nameTrash(q.removal.OfMessages(q.node.Metadata.View(), x))
	return object{"removed": true}, nil
}

// dropsHead reports whether a queue drops its oldest message when it is full.
func dropsHead(x *meta.Queue) bool {
	_, hasCountLimit := x.EffectiveArgs().Int("x-max-length")
	_, hasByteLimit := x.EffectiveArgs().Int("x-max-length-bytes")
	overflow, _ := x.EffectiveArgs().String("x-overflow")
	return (hasCountLimit || hasByteLimit) && !strings.HasPrefix(overflow, "reject-publish")
}

func (b *resendBody) applyEdits(original mq.Content) (*mq.Publish, error) {
	p, err := format.Decode(original)
	if err != nil {
		return nil, err
	}
	newProperties, err := definitions.ParseObject(b.Properties)
	if err != nil || newProperties.Has("headers") {
		return nil, badRequest("'properties' must be an object without 'headers'; set these in 'headers'")
	}
	originalProperties := p.Table()
	p, err = editProperties(p, newProperties, b.RemoveProperties)
	if err := cmp.Or(newProperties.Err(), err); err != nil {
		return nil, err
	}
	var requestedProperties map[string]any
	_ = json.Unmarshal(b.Properties, &requestedProperties) // it is absent, or ParseObject has accepted it
	for _, key := range slices.AppendSeq(slices.Clone(b.RemoveProperties), maps.Keys(requestedProperties)) {
		if _, known := append(p.Table(), originalProperties...).Get(key); !known || key == "headers" {
			return nil, badRequest("cannot set or remove the property '%s': the name is unknown, or the message does not have it", key)
		}
	}
	removedHeaders := slices.Sorted(slices.Values(b.RemoveHeaders))
	p.Headers = slices.DeleteFunc(p.Headers, func(f mq.Field) bool { _, found := slices.BinarySearch(removedHeaders, f.Key); return found })
	if p.Headers, err = api.EditTable(p.Headers, b.Headers); err != nil {
		return nil, badRequest("header %v", err)
	}
	if len(p.Headers) > 0 {
		p.Present |= basic.HasHeaders
	}
	// With a delay or deduplication header, a confirm does not prove that a queue has the message.
	if _, delayed := format.Delay(p.Headers); delayed {
		return nil, badRequest("remove the header %s: a delayed exchange confirms a message before it is in a queue", format.DelayHeader)
	}
	if _, deduplicated := format.DedupKey(p.Headers); deduplicated {
		return nil, badRequest("remove the header %s: the message could be confirmed and then dropped as a duplicate", format.DedupHeader)
	}
	if *b.Exchange == "" && hasOtherKeys(p.Headers, *b.RoutingKey) {
		return nil, badRequest("remove the headers CC and BCC: the queues that they name would also receive the message")
	}
	payload, err := b.editPayload(original.Body())
	if err != nil {
		return nil, err
	}
	return newPublish(*b.Exchange, *b.RoutingKey, p, payload)
}

func (b *resendBody) editPayload(original []byte) ([]byte, error) {
	switch {
	case b.Payload != nil && b.PayloadText != nil:
		return nil, badRequest("give either 'payload' or 'payload_text'")
	case b.Payload != nil:
		return decodePayload(*b.Payload, b.PayloadEncoding)
	case b.PayloadText != nil:
		payload, ok := textbody.Replace(original, *b.PayloadText)
		if !ok {
			return nil, badRequest("the body is not an AMQP 1.0 value with text: use 'payload' instead of 'payload_text'")
		}
		return payload, nil
	}
	return original, nil
}

// hasOtherKeys reports whether the header CC or BCC adds a routing key other than key.
func hasOtherKeys(headers mq.Table, key string) bool {
	return slices.ContainsFunc(headers, func(f mq.Field) bool {
		keys, _ := f.Value.([]any)
		return (f.Key == "CC" || f.Key == "BCC") && slices.ContainsFunc(keys, func(k any) bool { return k != key })
	})
}

// sendToQueue publishes a message. It returns nil only if a queue has confirmed it.
func (q *request) sendToQueue(vhost string, m *mq.Publish) error {
	c, err := q.node.Messages.Session(q.ctx, q.operator.User, vhost)
	if err != nil {
		return err
	}
	defer c.Close()
	const uncertainOutcome = "the original message is unchanged, but a queue may have received the edited one: check before you try again"
	outcome, err := q.publishAndWait(c, m)
	switch {
	case err != nil && toHTTPError(err).code < 500:
		return err
	case err != nil:
		return &httpError{503, "service_unavailable", "the edited message was not confirmed (" + toHTTPError(err).reason + "); " + uncertainOutcome}
	case outcome == mq.Unroutable:
		return badRequest("no binding matches the edited message; the original message is unchanged")
	case outcome != mq.Confirmed:
		return badRequest("a destination queue is full or unavailable; " + uncertainOutcome)
	}
	return nil
}

func (q *request) publishAndWait(c api.Client, m *mq.Publish) (mq.Outcome, error) {
	confirmed := make(confirmChan, 1)
	m.Confirm = confirmed
	outcome, err := c.Publish(q.ctx, m)
	if err != nil || outcome != mq.Pending {
		return outcome, err
	}
	c.Flush()
	select {
	case outcome = <-confirmed:
		return outcome, nil
	case <-q.ctx.Done():
		return outcome, q.ctx.Err()
	}
}

// editProperties removes some properties from p, and sets those of o, which are named as in RabbitMQ's API.
// A value that does not fit into a message is an error.
func editProperties(p basic.Properties, o *definitions.Object, remove []string) (_ basic.Properties, err error) {
	editString := func(flag basic.Property, key string, dst *string) {
		if slices.Contains(remove, key) {
			*dst, p.Present = "", p.Present&^flag
		}
		if o.Has(key) {
			*dst = o.Text(key)
			p.Present |= flag
		}
		if len(*dst) > shortStringBytesMax {
			err = badRequest("%s has more than %d bytes", key, shortStringBytesMax)
		}
	}
	editOctet := func(flag basic.Property, key string, fallback int64, dst *uint8) {
		if slices.Contains(remove, key) {
			*dst, p.Present = 0, p.Present&^flag
		}
		if !o.Has(key) {
			return
		}
		n := o.Int(key, fallback)
		if *dst = uint8(n); int64(*dst) != n {
			err = badRequest("%s must be a number from 0 to 255, not %d", key, n)
		}
		p.Present |= flag
	}
	editString(basic.HasContentType, "content_type", &p.ContentType)
	editString(basic.HasContentEncoding, "content_encoding", &p.ContentEncoding)
	editString(basic.HasCorrelationID, "correlation_id", &p.CorrelationID)
	editString(basic.HasReplyTo, "reply_to", &p.ReplyTo)
	editString(basic.HasExpiration, "expiration", &p.Expiration)
	editString(basic.HasMessageID, "message_id", &p.MessageID)
	editString(basic.HasType, "type", &p.Type)
	editString(basic.HasUserID, "user_id", &p.UserID)
	editString(basic.HasAppID, "app_id", &p.AppID)
	if o.Has("headers") {
		p.Headers, p.Present = o.Table("headers"), p.Present|basic.HasHeaders
	}
	editOctet(basic.HasDeliveryMode, "delivery_mode", 1, &p.DeliveryMode)
	editOctet(basic.HasPriority, "priority", 0, &p.Priority)
	if slices.Contains(remove, "timestamp") {
		p.Present &^= basic.HasTimestamp
	}
	if o.Has("timestamp") {
		p.Timestamp, p.Present = readTimestamp(o), p.Present|basic.HasTimestamp
	}

	if o.Has("expiration") && err == nil {
		p.Expiration, err = spellExpiration(p.Expiration)
	}
	return p, err
}

// readTimestamp reads a time, or the seconds since the Unix epoch.
func readTimestamp(o *definitions.Object) time.Time {
	if t, err := timetext.Moment(o.Text("timestamp"), time.UTC); err == nil {
		return t
	}
	return time.Unix(o.Int("timestamp", 0), 0)
}

// spellExpiration converts a duration to milliseconds. Digits stay as they are, and so does a text that publishing refuses.
func spellExpiration(text string) (string, error) {
	ms, err := typed.Milliseconds.Parse(text)
	switch {
	case typed.IsAmbiguous(err):
		return "", badRequest("expiration: %v", err)
	case err != nil, strings.Trim(text, "0123456789") == "":
		return text, nil
	}
	return strconv.FormatInt(ms, 10), nil
}

// ackModes maps a request's ackmode to the verdict for the fetched messages.
var ackModes = map[string]mq.Verdict{
	"ack_requeue_true": mq.Requeue, "reject_requeue_true": mq.Fail, "ack_requeue_false": mq.Ack, "reject_requeue_false": mq.Discard,
}

// getMessages fetches messages from the head of a queue. As in RabbitMQ, they may be marked as redelivered
// afterwards.
func getMessages(q *request) (any, error) {
	x, err := q.queueFromPath()
	if err != nil {
		return nil, notFoundReason("queue_not_found")
	}
	b, err := q.parseBody()
	if err != nil {
		return nil, err
	}
	b.Require("count", "ackmode", "encoding")
	count, truncate := b.Int("count", 0), b.Int("truncate", 0)
	verdict, validMode := ackModes[b.Text("ackmode")]
	encoding := b.Text("encoding")
	if err := b.Err(); err != nil {
		return nil, err
	}
	if !validMode {
		return nil, badRequest("Invalid ackmode value: %s. Valid values are: %s", b.Text("ackmode"), strings.Join(slices.Sorted(maps.Keys(ackModes)), ", "))
	}
	if encoding != "auto" && encoding != "base64" {
		return nil, badRequest("Unsupported encoding. Please use auto or base64.")
	}
	c, err := q.node.Messages.Session(q.ctx, q.operator.User, x.VHost)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	out, held, payloadBytes := []object{}, []mq.Held(nil), 0
	for range min(count, getMessagesMax) {
		if payloadBytes >= getBytesMax {
			break
		}
		d, ok, err := c.Get(q.ctx, x.Name, false)
		if err != nil {
			q.recordFailure(x.VHost, err)
			return nil, channelError(err)
		}
		if !ok {
			break
		}
		held = append(held, d.Held())
		m := messageObject(&d, encoding == "auto", int(truncate))
		payloadBytes += len(m["payload"].(string))
		out = append(out, m)
	}
	entries, err := q.node.Trash.KeepFetched(q.ctx, x, held, verdict)
	if err != nil {
		return nil, err // closing the session returns the messages
	}
	q.nameTrash(entries)
	if len(held) > 0 {
		err = c.Settle(q.ctx, mq.Settlement{Verdict: verdict, Held: held})
		c.Flush()
	}
	return out, err
}

func messageObject(d *mq.Delivery, inText bool, truncate int) object {
	body := d.Content.Body()
	size := len(body)
	if truncate > 0 {
		body = body[:min(truncate, size)]
	}
	payload, encoding := api.Payload(body, inText)
	return object{
		"payload": payload, "payload_encoding": encoding, "payload_bytes": size, "redelivered": d.Redelivered,
		"exchange": string(d.Content.Exchange()), "routing_key": string(d.Content.RoutingKey()),
		"message_count": d.Remaining, "properties": api.MessageProperties(d.Content),
	}
}
