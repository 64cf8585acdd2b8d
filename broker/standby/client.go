package standby

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"
)

var (
	errStalled      = errors.New("the other cluster does not respond")
	errNoFeed       = errors.New("the response is not that of a Warren cluster: check the URL")
	errCutShort     = errors.New("the other cluster's response ended early")
	errNoURL        = errors.New("no URL is known")
	errOtherCluster = errors.New("another cluster answers at this address")
)

// response is a reply, and a reader of its body. It returns io.EOF only after the whole body.
type response struct {
	reply
	ctx    context.Context
	cancel context.CancelCauseFunc
	stall  *time.Timer // runs while a read waits
	raw    io.ReadCloser
	unread uint32 // of the current frame
	ended  bool
}

// open sends a request to the other cluster. The caller must close the response.
func (s *Service) open(ctx context.Context, url string, q request) (*response, error) {
	v := s.Meta.View()
	q.Cluster, q.Level = v.ClusterID(), v.Level()
	if q.History == "" {
		q.History, q.Pairing = historyOf(v), stateOf(v).Pairing
	}
	encoded, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	r := &response{}
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	r.stall = time.AfterFunc(stallTimeout, func() { r.cancel(errStalled) })
	r.raw, err = s.Post(r.ctx, url, encoded)
	if err == nil {
		err = r.readReply()
	}
	if err == nil && q.Recipient != "" && q.Recipient != r.Site.Cluster {
		err = errOtherCluster
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", withoutCredentials(url), cmp.Or(context.Cause(r.ctx), err))
		r.close()
		return nil, err
	}
	return r, nil
}

// call is like open, and reads the whole body.
func (s *Service) call(ctx context.Context, url string, q request) (reply, []byte, error) {
	r, err := s.open(ctx, url, q)
	if err != nil {
		return reply{}, nil, err
	}
	defer r.close()
	body, err := io.ReadAll(r)
	return r.reply, body, err
}

// callAny sends a request to all URLs, and returns the first reply. A node that is down delays nothing.
// With ErrRefused, it returns the URL that refused.
func (s *Service) callAny(ctx context.Context, urls []string, q request, timeout time.Duration) (url string, site peerSite, _ error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errStalled)
	defer cancel()
	var first sync.Once
	var wg sync.WaitGroup
	errs := make([]error, len(urls))
	for i := range urls {
		wg.Go(func() {
			s.Disconnect(urls[i]) // a connection from before a power loss would make a running node seem silent
			var r reply
			r, _, errs[i] = s.call(ctx, urls[i], q)
			if errs[i] == nil {
				first.Do(func() { url, site = urls[i], r.Site })
				cancel()
			}
		})
	}
	wg.Wait()
	if url != "" {
		return url, site, nil
	}
	if i := slices.IndexFunc(errs, func(err error) bool { return errors.Is(err, ErrRefused) }); i >= 0 {
		return urls[i], site, errs[i]
	}
	return "", site, cmp.Or(cmp.Or(errs...), errNoURL)
}

func (r *response) readReply() error {
	size, err := r.readSize()
	if err != nil {
		return err
	}
	if size > replyBytesMax {
		return errNoFeed
	}
	encoded := make([]byte, size)
	if err := r.readFull(encoded); err != nil {
		return err
	}
	if json.Unmarshal(encoded, &r.reply) != nil {
		return errNoFeed
	}
	r.makePlain()
	if r.Error != "" {
		return errors.New(r.Error)
	}
	return nil
}

func (r *response) readSize() (uint32, error) {
	var b [4]byte
	err := r.readFull(b[:])
	return binary.BigEndian.Uint32(b[:]), err
}

func (r *response) readFull(b []byte) error {
	defer r.stall.Stop()
	for len(b) > 0 {
		r.stall.Reset(stallTimeout)
		n, err := r.raw.Read(b)
		b = b[n:]
		if err != nil && len(b) > 0 {
			return cmp.Or(context.Cause(r.ctx), errCutShort)
		}
	}
	return nil
}

// Read implements io.Reader.
func (r *response) Read(b []byte) (int, error) {
	if r.unread == 0 && !r.ended {
		size, err := r.readSize()
		if err != nil {
			return 0, err
		}
		r.unread, r.ended = size, size == 0
	}
	if r.ended {
		return 0, io.EOF
	}
	b = b[:min(uint64(len(b)), uint64(r.unread))]
	if err := r.readFull(b); err != nil {
		return 0, err
	}
	r.unread -= uint32(len(b))
	return len(b), nil
}

func (r *response) close() {
	if r.ended {
		_ = r.readFull(make([]byte, 1)) // the connection is reused only after the end of the response
	}
	if r.raw != nil {
		r.raw.Close()
	}
	r.stall.Stop()
	r.cancel(nil)
}
