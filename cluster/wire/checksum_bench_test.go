//go:build unix

package wire

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"

	"warren/cluster/clustertest"
)

// BenchmarkFramesBetweenNodes sends frames over a socket as a lane does, with and without checksums.
func BenchmarkFramesBetweenNodes(b *testing.B) {
	for _, frameBytes := range []int{1 << 10, 256 << 10} {
		for _, with := range []string{"plain", "records"} {
			b.Run(fmt.Sprintf("%dKiB/%s", frameBytes>>10, with), func(b *testing.B) { sendFrames(b, frameBytes, with == "records") })
		}
	}
}

func sendFrames(b *testing.B, frameBytes int, inRecords bool) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	defer ln.Close()
	from, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	defer from.Close()
	to, err := ln.Accept()
	if err != nil {
		b.Fatal(err)
	}
	defer to.Close()
	if inRecords {
		from, to = NewChecksumConn(from, nil), NewChecksumConn(to, nil)
	}
	out := NewSendQueue(64 << 20)
	var writer sync.WaitGroup
	writer.Go(func() { out.Run(from, 0, nil) })
	defer writer.Wait()
	defer out.Close()
	frame := make([]byte, frameBytes)
	window := make(chan struct{}, 64)
	b.SetBytes(int64(frameBytes))
	b.ReportAllocs()
	began := clustertest.CPUTime()
	b.ResetTimer()
	go func() {
		for range b.N {
			window <- struct{}{}
			out.Push(Frame{Body: frame})
		}
	}()
	in := bufio.NewReaderSize(to, 64<<10)
	got := make([]byte, frameBytes)
	for range b.N {
		if _, err := io.ReadFull(in, got); err != nil {
			b.Fatal(err)
		}
		<-window
	}
	b.StopTimer()
	b.ReportMetric(float64(clustertest.CPUTime()-began)/float64(b.N), "cpu-ns/op")
}
