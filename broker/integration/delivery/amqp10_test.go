package delivery

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/brokertest"
	"warren/broker/route/address"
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
	for _, f := range brokertest.Args(pairs...) {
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
	return &mq.Publish{Content: m.ContentIn(nil, exchange, key), ExpirationMs: -1, Persistent: true, Confirm: brokertest.NewConfirms(), Tag: 1}
}

func publishAMQP10(t *testing.T, s *brokertest.Client, exchange, key string, bare []byte, annotations ...any) {
	t.Helper()
	p := amqp10Publish(t, exchange, key, bare, annotations...)
	if o, err := s.Publish(t.Context(), p); err != nil || o != mq.Pending {
		t.Fatalf("publish: %v, %v", o, err)
	}
	s.Flush()
	brokertest.AdvanceTime(50 * time.Millisecond)
}

func modify(t *testing.T, s *brokertest.Client, v mq.Verdict, d mq.Delivery, pairs ...any) {
	t.Helper()
	annotations, err := amqp10.ReturnAnnotations(codec.ValueOf(annotationMap(pairs...)))
	if err == nil {
		err = s.Settle(t.Context(), mq.Settlement{Verdict: v, Held: []mq.Held{d.Held()}, Annotations: annotations})
	}
	if err != nil {
		t.Fatal(err)
	}
	s.Flush()
	brokertest.AdvanceTime(50 * time.Millisecond)
}

// wantBare checks that only a header and annotations precede the bare message.
func wantBare(t *testing.T, step string, d mq.Delivery, bare []byte) {
	t.Helper()
	_, rest, _ := codec.Split(amqp10.AppendMessage(nil, d.Content))
	if _, rest, _ = codec.Split(rest); !bytes.Equal(rest, bare) {
		t.Errorf("%s: bare message = %.200q, want %.200q", step, rest, bare)
	}
}

// restoreBackup copies the messages of a queue to a new one, through a backup.
func restoreBackup(t *testing.T, s *brokertest.Client, n *brokertest.Node, from, to string) {
	t.Helper()
	s.MustDeclare(t, mq.QueueDeclare{Name: to, Durable: true})
	if _, err := n.Restore(t.Context(), n.View().Queue("/", to), 1, n.ReadBackup(t, n.MustCapture(t), from)); err != nil {
		t.Fatal(err)
	}
}

func TestBareMessageSurvivesEveryPath(t *testing.T) {
	for name, body := range map[string]string{"small": "body", "lent": strings.Repeat("b", 700<<10)} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 3, 2)
				brokertest.SetUpDeadLettering(t, h, "x-delivery-limit", int32(5))
				s, bare := h.Nodes[2].Connect(t), bareMessage("g", body)
				s.MustChange(t, mq.ExchangeDeclare{Name: "later", Type: "x-delayed-message", Durable: true, Args: brokertest.Args("x-delayed-type", "headers")},
					mq.QueueBind{Queue: "q", Exchange: "later", Args: brokertest.Args("color", "red")})
				publishAMQP10(t, s, "later", "key", bare, format.DelayHeader, int32(500))
				s.WantNoReadyMessage(t)
				brokertest.AdvanceTime(time.Second)
				d := s.MustGet(t, "q")
				wantBare(t, "delayed", d, bare)
				brokertest.WantHeaders(t, "delayed", d, format.DelayHeader, int64(-500), "color", "red")
				if string(d.Content.Body()) != body {
					t.Errorf("body = %.20q, want the joined data sections", d.Content.Body())
				}

				s.MustSettle(t, mq.Fail, d)
				brokertest.AdvanceTime(time.Second)
				if err := h.RelocateQueue(t, h.Nodes[0], "q", 3-h.GroupOf("q")); err != nil {
					t.Fatal(err)
				}
				d = s.MustGet(t, "q")
				wantBare(t, "relocated", d, bare)
				brokertest.WantHeaders(t, "relocated", d, "x-delivery-count", int64(1))

				s.MustSettle(t, mq.Discard, d)
				s.Flush()
				brokertest.AdvanceTime(time.Second)
				restoreBackup(t, s, h.Nodes[1], "dead", "copy")
				d = s.MustGet(t, "copy")
				wantBare(t, "dead-lettered and restored", d, bare)
				brokertest.WantDeath(t, d, "q", address.Rejected, 1)

				brokertest.WantMoved(t, h.Nodes[1].RunMove(t, "dead", move.Order{Origin: true}), move.Done, 1, 0)
				wantBare(t, "moved", s.MustGet(t, "q"), bare)
			})
		})
	}
}

func TestStreamKeepsBareMessage(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		bare := bareMessage("g", "body")
		publishAMQP10(t, h.Nodes[0].Connect(t), "", "s", bare, mq.StreamOffsetHeader, int64(77))
		_, _, in := h.Consume(1, 10, brokertest.OffsetFirst)
		wantBare(t, "stream", brokertest.WantDeliveredOffsets(t, in, 0)[0], bare)
	})
}

func TestAMQP10DeadLetterCycleEnds(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		s := brokertest.NewCluster(t, 1, 1).Nodes[0].Connect(t)
		for from, to := range map[string]string{"a": "b", "b": "a"} {
			s.MustDeclare(t, mq.QueueDeclare{Name: from, Durable: true, Args: brokertest.Args("x-message-ttl", int32(10), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", to)})
		}
		publishAMQP10(t, s, "", "a", bareMessage("g", "body"), "x-filler", strings.Repeat("f", 124<<10-100)) // leaves no space for x-death
		brokertest.AdvanceTime(5 * time.Second)
		if n := s.ReadyCount(t, "a") + s.ReadyCount(t, "b"); n != 0 {
			t.Errorf("%d messages are in the cycle", n)
		}
	})
}

func TestAnnotationCCRoutes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		s := brokertest.NewCluster(t, 1, 1).Nodes[0].Connect(t)
		for _, name := range []string{"a", "b"} {
			s.MustDeclare(t, mq.QueueDeclare{Name: name, Durable: true})
		}
		publishAMQP10(t, s, "", "a", bareMessage("g", "body"), "x-cc", []any{"b"})
		if a, b := s.ReadyCount(t, "a"), s.ReadyCount(t, "b"); a != 1 || b != 1 {
			t.Errorf("the queues have %d and %d messages, want 1 each", a, b)
		}
	})
}

func TestGroupIDIsKeyOfOrderedQueue(t *testing.T) {
	withKeyedQueue(t, nil, func(q *keyedQueue) {
		for _, body := range []string{"a1", "a2", "b1"} {
			publishAMQP10(q.t, q.Client, "", "q", bareMessage(body[:1], body))
		}
		q.send("b2")
		q.consume()
		q.want("a1 b1")
		q.answer(mq.Ack, "b1")
		q.want("a1 b1 b2")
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
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 3, 2)
				brokertest.SetUpDeadLettering(t, h, c.queueArgs...)
				s := h.Nodes[2].Connect(t)
				if c.isAMQP10 {
					publishAMQP10(t, s, "", "q", bare, "x-own", "kept", "x-a", "published")
				} else {
					s.PublishWithHeaders(t, "", "q", "body", brokertest.Args("x-own", "kept", "x-a", "published"))
				}
				modify(t, s, mq.Requeue, s.MustGet(t, "q"), "x-a", "first", "x-b", "first")
				d := s.MustGet(t, "q")
				brokertest.WantHeaders(t, "requeued", d, "x-own", "kept", "x-a", "first", "x-b", "first")

				modify(t, s, mq.Fail, d, "x-b", "second")
				h.RestoreFromOwnSnapshot(h.GroupOf("q"), h.Nodes[2])
				h.SetLeader(h.GroupOf("q"), h.Nodes[2])
				if err := h.RelocateQueue(t, h.Nodes[0], "q", 3-h.GroupOf("q")); err != nil {
					t.Fatal(err)
				}
				restoreBackup(t, s, h.Nodes[1], "q", "copy")
				brokertest.WantHeaders(t, "restored", s.MustGet(t, "copy"), "x-own", "kept", "x-a", "first", "x-b", "second")

				modify(t, s, mq.Discard, s.MustGet(t, "q"), "x-a", "third", "x-first-death-queue", "forged")
				brokertest.AdvanceTime(time.Second)
				d = s.MustGet(t, "dead")
				brokertest.WantHeaders(t, "dead-lettered", d, "x-own", "kept", "x-a", "third", "x-b", "second", "x-first-death-queue", "q")
				if c.isAMQP10 {
					wantBare(t, "dead-lettered", d, bare)
				}
			})
		})
	}
}

func TestAnnotatedReturnDuringRelocation(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 3, 2)
		s := h.Nodes[2].Connect(t)
		fillQueue(t, h.Nodes[0].Connect(t), 1, nil) // this node leads group 1
		d := s.MustGet(t, "q")
		delayedStep := h.DelayStep(queue.StepActivate)
		relocationDone := h.StartRelocation(t, h.Nodes[0], 2)
		activate := <-delayedStep
		modify(t, s, mq.Fail, d, "x-a", "kept")
		activate()
		if err := <-relocationDone; err != nil {
			t.Fatal(err)
		}
		brokertest.AdvanceTime(time.Second)
		brokertest.WantHeaders(t, "relocated", s.MustGet(t, "q"), "x-a", "kept", "x-delivery-count", int64(1))
	})
}

func TestDeliveryTimeDelaysReturnedMessage(t *testing.T) {
	for name, queueArgs := range map[string]mq.Table{
		"no policy":    nil,
		"longer delay": brokertest.Args("x-queue-type", "quorum", "x-delayed-retry-type", "all", "x-delayed-retry-min", int32(600_000)),
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 3, 1)
				s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
				fillQueue(t, s, 1, queueArgs)
				s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
				in.ExpectDeliveries(t, 1)
				modify(t, s, mq.Requeue, in.All()[0], "x-opt-delivery-time", time.Now().Add(20*time.Second))
				in.ExpectDeliveries(t, 1)
				h.SetLeader(1, h.Nodes[2])
				brokertest.AdvanceTime(13 * time.Second)
				in.ExpectDeliveries(t, 1)
				brokertest.AdvanceTime(2 * time.Second)
				in.ExpectDeliveries(t, 2)
			})
		})
	}
}
