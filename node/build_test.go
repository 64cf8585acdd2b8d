package node

import "log/slog"

// build does the part of Run up to locking the data directory, for tests that open the ports themselves.
func build(cfg Config, log *slog.Logger) (*Node, error) {
	p, err := prepare(cfg, log)
	if err != nil {
		return nil, err
	}
	return p.build()
}
