// Build writes the model checker to bin/sim.test, with the deterministic runtime of package overlay. Run it in the
// root of the module:
//
//	go run ./test/sim/build
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"warren/test/sim/overlay"
)

func main() {
	var b overlay.Build
	flag.StringVar(&b.Package, "package", "./test/sim", "the package whose tests are built")
	flag.StringVar(&b.Output, "o", "bin/sim.test", "the file to write")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := b.Run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "build:", err)
		os.Exit(1)
	}
}
