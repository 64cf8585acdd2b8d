package budget

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/simtime"
)

const limit = 10_000_000

// payload is an object of about n bytes that has one long string with commas and escaped quotes.
func payload(n int) string { return `{"a":"` + strings.Repeat(`,[{\"`, n/5-2) + `"}` }

func mustRead(t *testing.T, b *Budget, user, body string, kind Kind) (release func()) {
	t.Helper()
	text, release, err := b.Read(t.Context(), user, strings.NewReader(body), limit, kind)
	if err != nil || string(text) != body {
		t.Fatalf("read %d of %d bytes: %v", len(text), len(body), err)
	}
	return release
}

func TestOversizedBodyRejectedAndReleased(t *testing.T) {
	var b Budget
	manyValues := `{"x":[` + strings.Repeat(`{"":0},`, 100_000) + `0]}`
	for want, body := range map[string]string{"values": manyValues, "bytes": payload(limit + 100)} {
		for _, kind := range []Kind{Object, Command} {
			if _, _, err := b.Read(t.Context(), "ann", strings.NewReader(body), limit, kind); err == nil || !strings.HasSuffix(err.Error(), want) {
				t.Errorf("kind %d: %v, want too many %s", kind, err, want)
			}
		}
	}
	mustRead(t, &b, "ann", manyValues, File)()
	if b.receivedBytes != 0 || b.parsedBytes != 0 || len(b.receivedByUser) != 0 {
		t.Errorf("still charged: %d received, %d parsed, users %v", b.receivedBytes, b.parsedBytes, b.receivedByUser)
	}
}

func TestLargeBodiesAreSerialized(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var b Budget
		largeBody := payload(limit)
		release := mustRead(t, &b, "ann", largeBody, File)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, _, err := b.Read(ctx, "bob", strings.NewReader(largeBody), limit, Object); !errors.Is(err, ErrBusy) {
			t.Fatalf("a second large body: %v, want ErrBusy", err)
		}
		done := make(chan error, 1)
		go func() {
			_, _, err := b.Read(t.Context(), "bob", strings.NewReader(largeBody), limit, Object)
			done <- err
		}()
		synctest.Wait()
		mustRead(t, &b, "bob", payload(1<<20), Object)()
		if len(done) > 0 {
			t.Fatal("two large bodies are parsed at once")
		}
		release()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	})
}

func TestStalledClientChargedForSentBytesOnly(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var b Budget
		rest, w := io.Pipe()
		defer w.Close()
		startStalledClients := func(clients int, sentPrefix string) {
			for range clients {
				go b.Read(t.Context(), "ann", io.MultiReader(strings.NewReader(sentPrefix), rest), limit, Object)
				synctest.Wait()
			}
		}
		largeBody := payload(limit)
		startStalledClients(20, largeBody[:100_000])
		mustRead(t, &b, "ann", largeBody, Object)()
		startStalledClients(10, largeBody)
		if _, _, err := b.Read(t.Context(), "ann", strings.NewReader(largeBody), limit, Object); !errors.Is(err, ErrBusy) {
			t.Errorf("beyond the user's share: %v, want ErrBusy", err)
		}
		mustRead(t, &b, "ann", payload(smallBytes), Object)()
		mustRead(t, &b, "bob", largeBody, Object)()
		w.CloseWithError(io.ErrUnexpectedEOF)
	})
}

func TestBodiesOverUserLimitDoNotDeadlock(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const clients = 16
		var b Budget
		largeBody := strings.Repeat(" ", limit)
		gate, gateWriter := io.Pipe()
		done := make(chan error, clients)
		for range clients { // the first halves of the bodies fill the user's limit, so no body can complete within the limit
			go func() {
				body := io.MultiReader(strings.NewReader(largeBody[:limit/2]), gate, strings.NewReader(largeBody[limit/2:]))
				_, release, err := b.Read(t.Context(), "ann", body, limit, File)
				if err == nil {
					release()
				}
				done <- err
			}()
		}
		synctest.Wait()
		gateWriter.Close()
		for range clients {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		if b.receivedBytes != 0 || b.parsedBytes != 0 || len(b.receivedByUser) != 0 {
			t.Errorf("still charged: %d received, %d parsed, users %v", b.receivedBytes, b.parsedBytes, b.receivedByUser)
		}
	})
}
