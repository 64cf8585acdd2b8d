package management

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/management/api"
	"warren/management/managementtest"
	"warren/test/sim/network"
)

// fixedFeed writes feedTestBytes at once, and sends the result.
type fixedFeed chan error

const feedTestBytes = 16 << 20

func (f fixedFeed) ServeFeed(ctx context.Context, request io.Reader, w io.Writer) error {
	_, readErr := io.ReadAll(request)
	_, writeErr := w.Write(make([]byte, feedTestBytes))
	err := errors.Join(readErr, writeErr, ctx.Err())
	f <- err
	return err
}

// endlessFeed sends one byte, and then waits for the client to leave.
type endlessFeed struct{}

func (endlessFeed) ServeFeed(ctx context.Context, request io.Reader, w io.Writer) error {
	_, err := io.Copy(w, request)
	<-ctx.Done()
	return err
}

// startFeed returns a function that requests the feed on a new connection.
func startFeed(t *testing.T, feed Feed) func() *http.Response {
	source := newSource(&managementtest.Node{Tags: map[string][]string{"copier": {"standby"}}})
	source.Feed = feed
	server := startServerOf(t, source, api.HTTPPort{})
	server.network.(*network.Host).SetWindow(netip.MustParseAddrPort(server.address).Port(), feedChunkBytes)
	login := base64.StdEncoding.EncodeToString([]byte("copier:copier"))
	return func() *http.Response {
		c := dialAndSend(t, server, "POST "+api.StandbyFeedPath+" HTTP/1.1\r\nHost: east\r\nAuthorization: Basic "+login+"\r\nContent-Length: 1\r\n\r\nx")
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		return resp
	}
}

func TestFeedDisconnectsFrozenReader(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		result, start := make(fixedFeed, 1), time.Now()
		startFeed(t, result)()
		if err := <-result; err == nil || time.Since(start) > 2*feedStallTimeout {
			t.Errorf("the feed ended after %v with %v", time.Since(start), err)
		}
	})
}

func TestFeedOutlastsTheServersTimeouts(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		result := make(fixedFeed, 1)
		resp := startFeed(t, result)()
		for range 32 {
			time.Sleep(feedStallTimeout / 2)
			if _, err := io.CopyN(io.Discard, resp.Body, feedTestBytes/32); err != nil {
				t.Fatal(err)
			}
		}
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}

func TestFeedLimitsConcurrentRequests(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		request, count := startFeed(t, endlessFeed{}), map[int]int{}
		for range feedRequestsMax + 1 {
			count[request().StatusCode]++
		}
		if count[http.StatusOK] != feedRequestsMax || count[http.StatusTooManyRequests] != 1 {
			t.Errorf("responses by status: %v", count)
		}
	})
}
