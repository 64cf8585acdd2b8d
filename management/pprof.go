package management

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/pprof"
	"time"
)

// profileTimeout is the longest profile that can be requested.
const profileTimeout = 5 * time.Minute

// RunPprof serves Go's profiles on ln until ctx ends, and closes ln.
func RunPprof(ctx context.Context, ln Port, log *slog.Logger) error {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	return serve(ctx, ln, mux, profileTimeout, log)
}
