package broker

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/amqp10/codec"
	"warren/mq/format"
)

// bareMessage returns a bare AMQP 1.0 message with a footer. No conversion would reproduce it: it has a subject,
// a symbolic descriptor, an encoding that is not the shortest, and two data sections.
func bareMessage(groupID, body string) []byte {
	b, start := codec.Begin(codec.AppendDescriptor(nil, 0x73), codec.List)
	b = codec.AppendString(append(b, codec.Null, codec.Null, codec.Null), "subject")
	b = codec.AppendString(append(b, bytes.Repeat([]byte{codec.Null}, amqp10.FieldGroupID-amqp10.FieldReplyTo)...), groupID)
	b = codec.FinishWide(b, start, amqp10.FieldGroupID+1)
	b = append(codec.AppendSymbol(append(b, codec.Described), "amqp:application-properties:map"), annotationMap("color", "red")...)
	b = codec.AppendBytes(codec.AppendDescriptor(b, 0x75), codec.Binary, body[:1])
	b = codec.AppendBytes(codec.AppendDescriptor(b, 0x75), codec.Binary, body[1:])
	return append(codec.AppendDescriptor(b, 0x78), annotationMap("x-signature", "s")...)
}

// annotationMap encodes a map. Keys that begin with "x-" are symbols.
func annotationMap(pairs ...any) []byte {
	b, start := codec.Begin(nil, codec.Map)
	for _, f := range args(pairs...) {
		entry := amqp10.AppendAnnotation(nil, f.Key, f.Value)
		if !strings.HasPrefix(f.Key, "x-") {
			entry[0] = codec.String
		}
		b = append(b, entry...)
	}
	return codec.Finish(b, start, len(pairs))
}

func amqp10Publish(t *testing.T, exchange, key string, bare []byte, annotations ...any) *mq.Publish {
	t.Helper()
	var m amqp10.Message
	if err := m.Parse(slices.Concat(codec.AppendDescriptor(nil, 0x72), annotationMap(annotations...), bare)); err != nil {
		t.Fatal(err)
	}
	return &mq.Publish{Content: m.ContentIn(nil, exchange, key), ExpirationMs: -1, Persistent: true, Confirm: newConfirms(), Tag: 1}
}

func (s *client) publishAMQP10(t *testing.T, exchange, key string, bare []byte, annotations ...any) {
	t.Helper()
	p := amqp10Publish(t, exchange, key, bare, annotations...)
	if o, err := s.Publish(t.Context(), p); err != nil || o != mq.Pending {
		t.Fatalf("publish: %v, %v", o, err)
	}
	s.Flush()
	elapse(50 * time.Millisecond)
}

func (s *client) modify(t *testing.T, v mq.Verdict, d mq.Delivery, pairs ...any) {
	t.Helper()
	annotations, err := amqp10.ReturnAnnotations(codec.ValueOf(annotationMap(pairs...)))
	if err == nil {
		err = s.Settle(t.Context(), mq.Settlement{Verdict: v, Held: []mq.Held{d.Held()}, Annotations: annotations})
	}
	if err != nil {
		t.Fatal(err)
	}
	s.Flush()
	elapse(50 * time.Millisecond)
}

// wantBare checks that only a header and annotations precede the bare message.
func wantBare(t *testing.T, step string, d mq.Delivery, bare []byte) {
	t.Helper()
	_, rest, _ := codec.Split(amqp10.AppendMessage(nil, d.Content))
	if _, rest, _ = codec.Split(rest); !bytes.Equal(rest, bare) {
		t.Errorf("%s: bare message = %.200q, want %.200q", step, rest, bare)
	}
}

func wantHeaders(t *testing.T, step string, d mq.Delivery, pairs ...any) {
	t.Helper()
	headers := format.Headers(d.Content)
	for _, f := range args(pairs...) {
		if got, _ := headers.Get(f.Key); got != f.Value {
			t.Errorf("%s: %s = %v, want %v", step, f.Key, got, f.Value)
		}
	}
}

// restoreBackup copies the messages of a queue to a new one, through a backup.
func (s *client) restoreBackup(t *testing.T, n *testNode, from, to string) {
	t.Helper()
	s.mustDeclare(t, mq.QueueDeclare{Name: to, Durable: true})
	if _, err := n.Restore(t.Context(), n.View().Queue("/", to), 1, n.readBackup(t, n.mustCapture(t), from)); err != nil {
		t.Fatal(err)
	}
}

func TestBareMessageSurvivesEveryPath(t *testing.T) {
	for name, body := range map[string]string{"small": "body", "lent": strings.Repeat("b", 700<<10)} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newCluster(t, 3, 2).withNewestLevel(t)
				setUpDeadLettering(t, h, "x-delivery-limit", int32(5))
				s, bare := h.nodes[2].open(t), bareMessage("g", body)
				s.mustChange(t, mq.ExchangeDeclare{Name: "later", Type: "x-delayed-message", Durable: true, Args: args("x-delayed-type", "headers")},
					mq.QueueBind{Queue: "q", Exchange: "later", Args: args("color", "red")})
				s.publishAMQP10(t, "later", "key", bare, format.DelayHeader, int32(500))
				s.wantNoReadyMessage(t)
				elapse(time.Second)
				d := s.mustGet(t, "q")
				wantBare(t, "delayed", d, bare)
				wantHeaders(t, "delayed", d, format.DelayHeader, int64(-500), "color", "red")
				if string(d.Content.Body()) != body {
					t.Errorf("body = %.20q, want the joined data sections", d.Content.Body())
				}

				s.settle(t, mq.Fail, d)
				elapse(time.Second)
				if err := h.relocateQueue(t, h.nodes[0], "q", 3-h.groupOf("q")); err != nil {
					t.Fatal(err)
				}
				d = s.mustGet(t, "q")
				wantBare(t, "relocated", d, bare)
				wantHeaders(t, "relocated", d, "x-delivery-count", int64(1))

				s.settle(t, mq.Discard, d)
				s.Flush()
				elapse(time.Second)
				s.restoreBackup(t, h.nodes[1], "dead", "copy")
				d = s.mustGet(t, "copy")
				wantBare(t, "dead-lettered and restored", d, bare)
				wantDeath(t, d, "q", address.Rejected, 1)

				wantMoved(t, h.nodes[1].runMove(t, "dead", move.Order{Origin: true}), move.Done, 1, 0)
				wantBare(t, "moved", s.mustGet(t, "q"), bare)
			})
		})
	}
}

func TestStreamKeepsBareMessage(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		bare := bareMessage("g", "body")
		h.nodes[0].open(t).publishAMQP10(t, "", "s", bare, mq.StreamOffsetHeader, int64(77))
		_, _, in := h.consume(1, 10, offsetFirst)
		wantBare(t, "stream", wantDeliveredOffsets(t, in, 0)[0], bare)
	})
}

func TestAMQP10DeadLetterCycleEnds(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		s := newCluster(t, 1, 1).withNewestLevel(t).nodes[0].open(t)
		for from, to := range map[string]string{"a": "b", "b": "a"} {
			s.mustDeclare(t, mq.QueueDeclare{Name: from, Durable: true, Args: args("x-message-ttl", int32(10), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", to)})
		}
		s.publishAMQP10(t, "", "a", bareMessage("g", "body"), "x-filler", strings.Repeat("f", 124<<10-100)) // leaves no space for x-death
		elapse(5 * time.Second)
		if n := s.readyCount(t, "a") + s.readyCount(t, "b"); n != 0 {
			t.Errorf("%d messages are in the cycle", n)
		}
	})
}

func TestAnnotationCCRoutes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		s := newCluster(t, 1, 1).withNewestLevel(t).nodes[0].open(t)
		for _, name := range []string{"a", "b"} {
			s.mustDeclare(t, mq.QueueDeclare{Name: name, Durable: true})
		}
		s.publishAMQP10(t, "", "a", bareMessage("g", "body"), "x-cc", []any{"b"})
		if a, b := s.readyCount(t, "a"), s.readyCount(t, "b"); a != 1 || b != 1 {
			t.Errorf("the queues have %d and %d messages, want 1 each", a, b)
		}
	})
}

func TestGroupIDIsKeyOfOrderedQueue(t *testing.T) {
	withKeyedQueue(t, nil, func(q *keyedQueue) {
		for _, body := range []string{"a1", "a2", "b1"} {
			q.publishAMQP10(q.t, "", "q", bareMessage(body[:1], body))
		}
		q.send("b2")
		q.consume()
		q.want("a1 b1")
		q.answer(mq.Ack, "b1")
		q.want("a1 b1 b2")
	})
}

func TestAMQP10NeedsItsLevel(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := buildCluster(t, 1, 1, 0, func(_ int, o *Options) { o.Level = meta.LevelAMQP10 - 1 }).withNewestLevel(t)
		s := h.nodes[0].open(t)
		s.fillQueue(t, 1, nil)
		_, err := s.Publish(t.Context(), amqp10Publish(t, "", "q", bareMessage("g", "body")))
		wantCode(t, err, mq.NotImplemented, "feature level 19")
		d := s.mustGet(t, "q")
		err = s.Settle(t.Context(), mq.Settlement{Verdict: mq.Discard, Held: []mq.Held{d.Held()}, Annotations: amqp10.AppendAnnotation(nil, "x-a", "b")})
		wantCode(t, err, mq.NotImplemented, "feature level 19")
	})
}

func TestReturnAnnotationsStayWithMessage(t *testing.T) {
	bare := bareMessage("g", "body")
	for name, c := range map[string]struct {
		isAMQP10  bool
		queueArgs []any
	}{
		"AMQP 1.0":                    {true, nil},
		"AMQP 1.0 with a limit":       {true, []any{"x-delivery-limit", int32(9)}},
		"AMQP 0-9-1":                  {false, nil},
		"AMQP 0-9-1 in order of keys": {false, []any{"x-group-header", "x-own"}},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newCluster(t, 3, 2).withNewestLevel(t)
				setUpDeadLettering(t, h, c.queueArgs...)
				s := h.nodes[2].open(t)
				if c.isAMQP10 {
					s.publishAMQP10(t, "", "q", bare, "x-own", "kept", "x-a", "published")
				} else {
					s.publishWithHeaders(t, "", "q", "body", args("x-own", "kept", "x-a", "published"))
				}
				s.modify(t, mq.Requeue, s.mustGet(t, "q"), "x-a", "first", "x-b", "first")
				d := s.mustGet(t, "q")
				wantHeaders(t, "requeued", d, "x-own", "kept", "x-a", "first", "x-b", "first")

				s.modify(t, mq.Fail, d, "x-b", "second")
				h.restoreFromOwnSnapshot(h.groupOf("q"), h.nodes[2])
				h.setLeader(h.groupOf("q"), h.nodes[2])
				if err := h.relocateQueue(t, h.nodes[0], "q", 3-h.groupOf("q")); err != nil {
					t.Fatal(err)
				}
				s.restoreBackup(t, h.nodes[1], "q", "copy")
				wantHeaders(t, "restored", s.mustGet(t, "copy"), "x-own", "kept", "x-a", "first", "x-b", "second")

				s.modify(t, mq.Discard, s.mustGet(t, "q"), "x-a", "third", "x-first-death-queue", "forged")
				elapse(time.Second)
				d = s.mustGet(t, "dead")
				wantHeaders(t, "dead-lettered", d, "x-own", "kept", "x-a", "third", "x-b", "second", "x-first-death-queue", "q")
				if c.isAMQP10 {
					wantBare(t, "dead-lettered", d, bare)
				}
			})
		})
	}
}

func TestAnnotatedReturnDuringRelocation(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newRelocationCluster(t, 3, 2).withNewestLevel(t)
		s := h.nodes[2].open(t)
		h.nodes[0].open(t).fillQueue(t, 1, nil) // this node leads group 1
		d := s.mustGet(t, "q")
		delayedStep := h.delayStep(queue.StepActivate)
		relocationDone := h.startRelocation(t, h.nodes[0], 2)
		activate := <-delayedStep
		s.modify(t, mq.Fail, d, "x-a", "kept")
		activate()
		if err := <-relocationDone; err != nil {
			t.Fatal(err)
		}
		elapse(time.Second)
		wantHeaders(t, "relocated", s.mustGet(t, "q"), "x-a", "kept", "x-delivery-count", int64(1))
	})
}

func TestAtomicCommitKeepsAnnotationsOfRejects(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		var settlements []mq.Settlement
		reasons := []string{"first", "second"}
		for _, reason := range reasons {
			s := settling(mq.Discard, h.worker.mustGet(t, "in"))[0]
			s.Annotations = amqp10.AppendAnnotation(nil, "x-reason", reason)
			settlements = append(settlements, s)
		}
		h.wantCommitted(<-h.startCommit(h.worker, append(settlements, settling(mq.Ack, h.worker.mustGet(t, "in"))...), nil))
		advanceTime(time.Second)
		for _, reason := range reasons {
			wantHeaders(t, "dead-lettered", h.s.mustGet(t, "q"), "x-reason", reason)
		}
		h.wantQueue("in")
	})
}

func TestDeliveryTimeDelaysReturnedMessage(t *testing.T) {
	for name, queueArgs := range map[string]mq.Table{
		"no policy":    nil,
		"longer delay": args("x-queue-type", "quorum", "x-delayed-retry-type", "all", "x-delayed-retry-min", int32(600_000)),
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newCluster(t, 3, 1).withNewestLevel(t)
				s, in := h.nodes[0].open(t), newInbox()
				s.fillQueue(t, 1, queueArgs)
				s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
				in.expectDeliveries(t, 1)
				s.modify(t, mq.Requeue, in.all()[0], "x-opt-delivery-time", time.Now().Add(20*time.Second))
				in.expectDeliveries(t, 1)
				h.setLeader(1, h.nodes[2])
				elapse(13 * time.Second)
				in.expectDeliveries(t, 1)
				elapse(2 * time.Second)
				in.expectDeliveries(t, 2)
			})
		})
	}
}
