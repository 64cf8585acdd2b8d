package management

import (
	"cmp"
	"compress/gzip"
	"net/http"
	"strconv"
	"strings"
	"sync"
)

const (
	// compressBytesMin is the size from which a response is worth compressing.
	compressBytesMin = 1 << 10
	// compressionsMax limits the concurrent compressions of a port; each takes about 1 MiB of memory. Further
	// responses are sent uncompressed.
	compressionsMax = 4
)

// withCompression gzips the text and JSON responses of h for clients that accept gzip. If enabled is false,
// it compresses nothing and also prevents h from compressing.
func withCompression(h http.Handler, enabled bool) http.Handler {
	pool := &gzipPool{slots: make(chan struct{}, compressionsMax)}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !enabled || !acceptsGzip(r) {
			r.Header.Del("Accept-Encoding")
			h.ServeHTTP(w, r)
			return
		}
		c := &gzipResponseWriter{ResponseWriter: w, pool: pool}
		defer c.releaseWriter()
		h.ServeHTTP(c, r)
		c.finish() // not deferred: an aborted response must not look complete
	})
}

func acceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		name, weight, hasWeight := strings.Cut(strings.ReplaceAll(coding, " ", ""), ";q=")
		if q, _ := strconv.ParseFloat(weight, 64); strings.EqualFold(name, "gzip") {
			return !hasWeight || q > 0
		}
	}
	return false
}

// gzipPool is the state shared by the responses of a port.
type gzipPool struct {
	slots       chan struct{} // one for each writer in use
	idleWriters sync.Pool     // of *gzip.Writer
}

// gzipResponseWriter is a ResponseWriter that delays the status line until the first write shows whether to compress
// the response.
type gzipResponseWriter struct {
	http.ResponseWriter
	pool       *gzipPool
	code       int
	headerSent bool
	gzip       *gzip.Writer // nil if the response is uncompressed
}

// WriteHeader records the status.
func (c *gzipResponseWriter) WriteHeader(code int) { c.code = cmp.Or(c.code, code) }

// Write sends a part of the body.
func (c *gzipResponseWriter) Write(b []byte) (int, error) {
	c.sendHeader(len(b))
	if c.gzip != nil {
		return c.gzip.Write(b)
	}
	return c.ResponseWriter.Write(b)
}

// sendHeader sends the headers, once, for a response of at least size bytes.
func (c *gzipResponseWriter) sendHeader(size int) {
	if c.headerSent {
		return
	}
	c.headerSent = true
	header := c.Header()
	contentType := header.Get("Content-Type")
	isText := strings.HasPrefix(contentType, "text/plain") || strings.HasPrefix(contentType, "application/json")
	if isText && size >= compressBytesMin && header.Get("Content-Encoding") == "" && header.Get("Content-Length") == "" {
		select {
		case c.pool.slots <- struct{}{}:
			if c.gzip, _ = c.pool.idleWriters.Get().(*gzip.Writer); c.gzip == nil {
				c.gzip, _ = gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
			}
			c.gzip.Reset(c.ResponseWriter)
			header.Set("Content-Encoding", "gzip")
			if !strings.Contains(strings.ToLower(header.Get("Vary")), "accept-encoding") {
				header.Add("Vary", "accept-encoding")
			}
		default:
		}
	}
	c.ResponseWriter.WriteHeader(cmp.Or(c.code, http.StatusOK))
}

func (c *gzipResponseWriter) finish() {
	c.sendHeader(0)
	if c.gzip != nil {
		_ = c.gzip.Close() // fails only if the client disconnected
	}
}

func (c *gzipResponseWriter) releaseWriter() {
	if c.gzip != nil {
		c.gzip.Reset(nil)
		c.pool.idleWriters.Put(c.gzip)
		<-c.pool.slots
	}
}

// FlushError sends what has been written, for http.ResponseController.
func (c *gzipResponseWriter) FlushError() error {
	c.sendHeader(0)
	if c.gzip != nil {
		if err := c.gzip.Flush(); err != nil {
			return err
		}
	}
	return http.NewResponseController(c.ResponseWriter).Flush()
}

// Unwrap is for http.ResponseController.
func (c *gzipResponseWriter) Unwrap() http.ResponseWriter { return c.ResponseWriter }
