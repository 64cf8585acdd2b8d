package management

import (
	"compress/gzip"
	"net/http"

	"github.com/klauspost/compress/gzhttp"
)

// withCompression gzips the text and JSON responses of h for clients that accept gzip. If enabled is false,
// it compresses nothing and also prevents h from compressing.
func withCompression(h http.Handler, enabled bool) http.Handler {
	if !enabled {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.Header.Del("Accept-Encoding")
			h.ServeHTTP(w, r)
		})
	}

	// A zstd writer would take several times the memory.
	wrap, _ := gzhttp.NewWrapper( // the options are valid
		gzhttp.ContentTypes([]string{"text/plain", "application/json"}),
		gzhttp.CompressionLevel(gzip.BestSpeed),
		gzhttp.EnableZstd(false),
		gzhttp.SetContentType(false),
	)
	return wrap(h)
}
