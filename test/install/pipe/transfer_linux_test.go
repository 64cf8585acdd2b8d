package pipe

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"warren/amqp/client"
	"warren/bridge/uri"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
	"warren/node/certificate"
	"warren/test/harness"
)

// binaryMessage returns the i-th message for a queue. Together they have every property and field type.
func binaryMessage(queue string, i int) mq.Content {
	random := rand.NewChaCha8([32]byte{byte(i), byte(i >> 8), byte(i >> 16)})
	noise := func(max uint64) []byte {
		b := make([]byte, random.Uint64()%max)
		_, _ = random.Read(b)
		return b
	}
	n, special := random.Uint64(), math.NaN()
	if os.Getenv("PIPE_AMQP") != "" { // RabbitMQ fails on a header with NaN
		special = math.MaxFloat64
	}
	p := basic.Properties{
		Present:     basic.Property(n) &^ basic.HasUserID,
		ContentType: string(noise(4)), ContentEncoding: "gzip", DeliveryMode: 2, CorrelationID: string(noise(20)), ReplyTo: "r",
		Expiration: "3600000", MessageID: strconv.Itoa(i), Timestamp: time.Unix(int64(uint32(n)), 0), AppID: string(noise(3)),
		Headers: mq.Table{
			{Key: "integers", Value: []any{int8(n), uint8(n), int16(n), uint16(n), int32(n), uint32(n), int64(n)}},
			{Key: "others", Value: []any{nil, true, float32(n), 0.1, special, mq.Decimal{Scale: 2, Value: uint32(n)}, time.Unix(1, 0)}},
			{Key: "table", Value: mq.Table{{Key: string(noise(3)), Value: noise(9)}}},
			{Key: "text", Value: string(noise(9))},
		}[:n>>32%5],
	}
	return format.Encode("", queue, p, noise(600))
}

// rawChannel returns a channel that passes the bytes of properties unchanged.
func (f *fixture) rawChannel() *client.Channel {
	u, err := uri.Parse(f.url)
	f.must(err)
	nc, err := net.Dial("tcp", u.Address())
	f.must(err)
	conn, err := client.Open(f.Context(), nc, client.Config{VHost: u.VHost(), User: u.Options().User, Password: u.Options().Password, Ordinary: true})
	f.must(err)
	f.Cleanup(conn.Close)
	ch, err := conn.Channel(f.Context())
	f.must(err)
	return ch
}

func TestTransfer(t *testing.T) {
	f := newFixture(t, nil)
	count, err := strconv.Atoi(cmp.Or(os.Getenv("MESSAGES"), "3000"))
	f.must(err)
	ch := f.rawChannel()
	for i := range count {
		_, err := ch.Publish(t.Context(), client.Publishing{Content: binaryMessage(f.queue, i)})
		f.must(err)
	}
	f.awaitQueue(count, 0)

	start := time.Now()
	f.run(fmt.Sprintf("warren consume $Q --json --count %d | warren publish $Q.copy --json --declare", count), 0)
	t.Logf("%d messages in %v", count, time.Since(start))
	f.awaitQueue(0, 0)

	f.must(ch.Consume(t.Context(), "", mq.ConsumeSpec{Queue: f.queue + ".copy", NoAck: true}))
	for i := 0; i < count; {
		select {
		case <-ch.Deliveries.Ready():
		case <-time.After(harness.WaitTimeout):
			t.Fatalf("the copy has %d messages: %v", i, ch.Err())
		}
		for _, d := range ch.Deliveries.Take(count) {
			if want := binaryMessage(f.queue+".copy", i); !bytes.Equal(d.Content, want) {
				t.Fatalf("message %d:\n got %q\nwant %q", i, d.Content, want)
			}
			d.Lease.Release()
			i++
		}
	}
}

func TestLargeBody(t *testing.T) {
	newFixture(t, nil).run(`head -c 9M /dev/urandom >body
		warren publish $Q --file body
		warren consume $Q --count 1 --json | warren publish --json
		warren consume $Q --count 1 --raw | cmp body`, 0)
}

func TestTLSWithPrivateCA(t *testing.T) {
	t.Parallel()
	dir, address := t.TempDir(), harness.FreeAddress(t)
	ca, err := certificate.NewAuthority("test")
	if err == nil {
		err = errors.Join(ca.Write(dir+"/ca"), ca.Issue("node", []string{"127.0.0.1"}, certificate.Pair{CertFile: dir + "/cert", KeyFile: dir + "/key"}),
			os.WriteFile(dir+"/warren.conf", fmt.Appendf(nil, "listeners.ssl.1 = %s\nssl_options.certfile = %s/cert\nssl_options.keyfile = %[2]s/key\n", address, dir), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	f := newFixtureAt(t, harness.Start(t, 1, "--join", "", "--config", dir+"/warren.conf").Node(1).URL(), nil)
	f.url = "amqps://" + address
	f.run("warren publish $Q secure", 1, "add ?cacertfile=FILE")
	f.url += "?cacertfile=" + dir + "/ca"
	f.wantOutput("warren publish $Q secure; warren consume $Q --count 1", "secure\n")

	f.url = "amqps://guest:wrong-secret@" + address + "?cacertfile=" + dir + "/ca"
	if out := f.run("warren consume $Q 2>&1", 1); !strings.Contains(out, "ACCESS_REFUSED") || strings.Contains(out, "secret") {
		t.Errorf("got %s", out)
	}
}
