package pipe

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sys/unix"

	"warren/test/harness"
)

var quorum = amqp.Table{"x-queue-type": "quorum"}

func TestCountLeavesOtherMessagesUntouched(t *testing.T) {
	f := newFixture(t, quorum)
	f.run("seq 6000 | warren publish $Q --lines", 0)
	next := 1
	for _, count := range []int{1, 7, 333, 5000} {
		f.run(fmt.Sprintf("warren consume $Q --count %d | cmp <(seq %d %d)", count, next, next+count-1), 0)
		if d := f.get(); string(d.Body) != fmt.Sprint(next+count) || d.Redelivered {
			t.Fatalf("after --count %d, the next message is %+v", count, d)
		}
		next += count + 1
	}
}

func TestSubscribeToExchange(t *testing.T) {
	f := newFixture(t, nil)
	for _, c := range []struct{ exchange, bindingKeys, want string }{
		{"amq.topic", "'eu.*' '*.b'", "<eu.a>\n<eu.b>\n<us.b>\n"},
		{"amq.topic", "", "<us.a>\n<>\n<eu.a>\n<eu.b>\n<us.b>\n"},
		{"amq.direct", "eu.b", "<eu.b>\n"},
		{"amq.direct", "", "<>\n"},
		{"amq.fanout", "", "<us.a>\n<>\n"},
		{"amq.match", "", "<us.a>\n<>\n"},
	} {
		f.wantOutput(fmt.Sprintf(`exec 3>&1
			warren consume -e %[1]s %[2]s --count %[3]d --timeout 30s 2>&1 >&3 | {
				read -r subscribed
				for key in us.a '' eu.a eu.b us.b; do warren publish -e %[1]s "$key" "<$key>" --mandatory=false; done
			}`, c.exchange, c.bindingKeys, strings.Count(c.want, "\n")), c.want)
	}
	f.run("warren publish -e amq.topic eu.a late", 1, "the exchange") // no binding is left
	f.run("warren consume -e missing", 1, "cannot subscribe", "NOT_FOUND")
}

func TestTimeout(t *testing.T) {
	f := newFixture(t, nil)
	f.wantOutput("warren consume $Q --timeout 10ms", "")
	f.run("seq 3 | warren publish $Q --lines; warren consume $Q --count 100 --timeout 5s", 2, "wrote only 3 of 100 messages")
	f.awaitQueue(0, 0)
}

func TestSignalLosesNoMessage(t *testing.T) {
	const count = 3000
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGINT} {
		t.Run(signal.String(), func(t *testing.T) {
			f := newFixture(t, nil)
			f.run(fmt.Sprintf("seq -f %%0200.0f %d | warren publish $Q --lines", count), 0)
			p, _, stdout := f.start("warren consume $Q")
			first := make([]byte, 100_000) // the pipe then fills, long before the queue is empty
			_, err := io.ReadFull(stdout, first)
			f.must(err)
			f.must(p.Process.Signal(signal))
			second, err := io.ReadAll(stdout)
			f.must(err)
			p.wantExit(map[syscall.Signal]int{syscall.SIGKILL: -1}[signal])

			written := string(first) + string(second)
			written = written[:strings.LastIndex(written, "\n")+1]
			lines, distinct := strings.Fields(written), map[string]bool{}
			harness.Await(t, "each message is written", func() bool { // the node requeues when it notices the exit
				lines = append(lines, strings.Fields(f.run("warren consume $Q --timeout 200ms", 0))...)
				for _, line := range lines {
					distinct[line] = true
				}
				return len(distinct) >= count
			}, func() string { return fmt.Sprint(len(distinct), " of ", count) })
			if len(distinct) != count || signal == syscall.SIGINT && len(lines) != count {
				t.Errorf("got %d lines with %d of %d messages", len(lines), len(distinct), count)
			}
		})
	}
}

func TestInterruptWithStalledReader(t *testing.T) {
	f := newFixture(t, nil)
	f.run("head -c 1M /dev/zero | warren publish $Q", 0)
	p, _, stdout := f.start("warren consume $Q")
	_, err := stdout.Read(make([]byte, 1))
	f.must(err)
	f.must(p.Process.Signal(os.Interrupt))
	p.wantExit(0)
	f.awaitQueue(1, 0)
}

func TestClosedPipeKeepsUnreadMessages(t *testing.T) {
	f := newFixture(t, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 1})
	f.run("seq 500 | warren publish $Q --lines", 0)
	f.run("for i in 1 2 3; do warren consume $Q | true; done", 0)
	f.awaitQueue(500, 0)

	p, _, stdout := f.start("warren consume $Q")
	lines := bufio.NewScanner(stdout)
	for range 3 {
		lines.Scan()
	}
	stdout.Close()
	p.wantExit(0)
	f.awaitQueue(497, 0)
}

func TestClosedPipeEndsIdleConsumer(t *testing.T) {
	newFixture(t, nil).wantOutput("warren publish $Q only; warren consume $Q | head -1", "only\n")
}

func TestLateReaderLeavesUnreadMessages(t *testing.T) {
	f := newFixture(t, nil)
	f.run("seq 100 | warren publish $Q --lines; warren consume $Q | sleep 2", 0)
	f.awaitQueue(100, 0)
}

func TestReaderThatWaitsForExit(t *testing.T) {
	f := newFixture(t, nil)
	f.run("seq 20 | warren publish $Q --lines", 0)
	p, _, _ := f.start("warren consume $Q --count 20")
	p.wantExit(0)
	f.awaitQueue(0, 0)
}

func TestFullDiskKeepsUnwrittenMessages(t *testing.T) {
	f := newFixture(t, nil)
	f.run("seq -f %099.0f 50 | warren publish $Q --lines; warren consume $Q >/dev/full", 1, "no space left", "wrote 0 messages")
	f.awaitQueue(50, 0)
	f.run("ulimit -f 1; warren consume $Q >output", 1, "the output is incomplete", "wrote 10 messages") // 1024 bytes
	f.awaitQueue(40, 0)
}

func TestDeletedQueueIsAnError(t *testing.T) {
	f := newFixture(t, nil)
	f.run("warren consume $Q.missing", 1, "NOT_FOUND")
	p, _, _ := f.start("warren consume $Q")
	f.awaitQueue(0, 1)
	_, err := f.ch.QueueDelete(f.queue, false, false, false)
	f.must(err)
	p.wantExit(1, "cancelled the consumer")
}

func TestStream(t *testing.T) {
	f := newFixture(t, amqp.Table{"x-queue-type": "stream"})
	f.run(`seq 900 | warren publish $Q --lines --declare
		warren consume $Q --offset first --count 700 | cmp <(seq 700)
		warren consume $Q --offset 2020-01-01T00:00:00Z --count 2 | cmp <(seq 2)
		warren consume $Q --offset 5 --count 1 --json | grep '"x-stream-offset":5.*"body":"6"'`, 0)
}

func TestTerminalOutputIsEscaped(t *testing.T) {
	f := newFixture(t, nil)
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	f.must(err)
	defer terminal.Close()
	f.must(unix.IoctlSetPointerInt(int(terminal.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(terminal.Fd()), unix.TIOCGPTN)
	f.must(err)
	f.run(fmt.Sprintf(`warren publish $Q $'\e[2J\xff'; warren consume $Q --count 1 >/dev/pts/%d`, number), 0)
	if got, _ := bufio.NewReader(terminal).ReadString('\n'); got != `\u001b[2J\xff`+"\r\n" {
		t.Errorf("got %q", got)
	}
}
