package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"warren/cmd/warren/local"
)

// The base ports that bench tries for a temporary cluster. They avoid the ports of an existing cluster and
// the ephemeral range.
const (
	localBaseFirst = 10672
	localBaseStep  = 100
	localBaseLast  = 11972
)

// benchLocal runs bench on a temporary cluster, whose data directory is removed afterwards.
func benchLocal(ctx context.Context, o options, out io.Writer) (err error) {
	exe, err := os.Executable()
	if err != nil {
		return fmt.Errorf("cannot locate the warren executable: %w", err)
	}
	dir, err := os.MkdirTemp("", "warren-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	plan, err := planLocal(o.localNodes, dir)
	if err != nil {
		return err
	}
	c, err := local.Start(plan, exe, io.Discard)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Stop(io.Discard)) }()
	if err := c.AwaitReady(ctx, o.progressWriter(out)); err != nil || ctx.Err() != nil {
		return err
	}
	var urls []string
	for _, n := range c.Nodes {
		urls = append(urls, "amqp://guest:guest@"+n.AMQP+"/")
	}
	o.urls = strings.Join(urls, ",")
	return bench(ctx, o, out, isTerminal(out))
}

// planLocal plans a cluster on the first free range of ports.
func planLocal(nodes int, dir string) ([]local.Node, error) {
	var lastErr error
	for base := localBaseFirst; base <= localBaseLast; base += localBaseStep {
		plan, err := local.Plan(local.Options{Nodes: nodes, DataDir: dir, BasePort: base, LogLevel: "warning"})
		if err != nil {
			return nil, fmt.Errorf("--local: %w", err)
		}
		if lastErr = local.CheckPorts(plan); lastErr == nil {
			return plan, nil
		}
	}
	return nil, lastErr
}
