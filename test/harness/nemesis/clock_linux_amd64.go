package nemesis

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

// Time namespaces do not virtualize the wall clock, and libfaketime intercepts libc, which Go does not use.
// Go calls the vDSO, which the kernel maps into each process. The node's copy of the vDSO is therefore
// patched to make the system call and add an offset to the wall clock.

// trampoline replaces clock_gettime. The offset in seconds is stored after it.
var trampoline = []byte{
	0xb8, 228, 0, 0, 0, // mov eax, SYS_clock_gettime
	0x0f, 0x05, // syscall
	0x85, 0xff, // test edi, edi: CLOCK_REALTIME is 0
	0x75, 10, // jne to ret
	0x48, 0x8b, 0x0d, 6, 0, 0, 0, // mov rcx, [rip+6]: the seconds
	0x48, 0x01, 0x0e, // add [rsi], rcx
	0xc3, // ret
	0, 0,
}

const (
	trampolineBytes = 32 // including the offset
	jumpOpcode      = 0xe9
	jumpBytes       = 5
)

// shiftClock offsets the wall clock of a process that the test has started.
func shiftClock(pid int, ahead time.Duration) error {
	begin, end, err := findVDSO(pid)
	if err != nil {
		return err
	}
	memory, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer memory.Close()
	code := make([]byte, end-begin)
	if _, err := memory.ReadAt(code, begin); err != nil {
		return fmt.Errorf("read the vDSO: %w", err)
	}
	seconds := binary.LittleEndian.AppendUint64(nil, uint64(int64(ahead/time.Second)))
	if at := bytes.Index(code, trampoline); at >= 0 {
		_, err := memory.WriteAt(seconds, begin+int64(at+len(trampoline)))
		return err
	}
	function, err := findClockGettime(code)
	if err != nil {
		return err
	}
	offset := (len(code) - trampolineBytes) &^ 7
	if len(bytes.Trim(code[offset:], "\x00")) > 0 {
		return errors.New("the vDSO has no free space at its end")
	}
	if _, err := memory.WriteAt(append(bytes.Clone(trampoline), seconds...), begin+int64(offset)); err != nil {
		return fmt.Errorf("write to the vDSO: %w", err)
	}
	jumpCode := binary.LittleEndian.AppendUint32([]byte{jumpOpcode}, uint32(offset-function-jumpBytes))
	_, err = memory.WriteAt(jumpCode, begin+int64(function))
	return err
}

func findVDSO(pid int) (begin, end int64, err error) {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return 0, 0, err
	}
	for line := range strings.Lines(string(maps)) {
		if strings.HasSuffix(line, "[vdso]\n") {
			_, err := fmt.Sscanf(line, "%x-%x", &begin, &end)
			return begin, end, err
		}
	}
	return 0, 0, fmt.Errorf("process %d has no vDSO", pid)
}

func findClockGettime(code []byte) (int, error) {
	file, err := elf.NewFile(bytes.NewReader(code))
	if err != nil {
		return 0, fmt.Errorf("vDSO: %w", err)
	}
	symbols, err := file.DynamicSymbols()
	if err != nil {
		return 0, fmt.Errorf("symbols of the vDSO: %w", err)
	}
	for _, s := range symbols {
		if s.Name == "__vdso_clock_gettime" {
			return int(s.Value), nil
		}
	}
	return 0, errors.New("the vDSO has no clock_gettime")
}
