// Command embedder runs a node in its own process, and stops it as soon as it accepts clients.
package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"

	"warren/node"
)

func main() {
	ctx, stop := context.WithCancel(context.Background())
	node.Version = "embedded"
	cfg := node.Default()
	cfg.DataDir = os.Args[1]
	cfg.AMQPListen, cfg.HTTPListen, cfg.ClusterListen = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Served = func() {
		fmt.Println("served")
		stop()
	}
	if err := node.Run(ctx, cfg, slog.New(slog.DiscardHandler)); err != nil {
		log.Fatal(err)
	}
}
