package hosts

import (
	"bytes"
	"debug/elf"
	"debug/gosym"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"
)

// epochGap is what time.Now adds to the kernel's seconds: a time.Time counts from 1885,
// the kernel from 1970.
const epochGap = 2_682_288_000

// ShiftClock sets the wall clock of a child process ahead of the machine's, or behind it,
// by whole seconds and at most ten years; 0 sets it right. Its monotonic clock goes on,
// as when an administrator or NTP steps the time. The child must be a Go program for amd64.
func ShiftClock(pid int, by time.Duration) error {
	at, err := findEpochGap(fmt.Sprintf("/proc/%d/exe", pid))
	if err != nil {
		return fmt.Errorf("hosts: the clock of process %d: %w", pid, err)
	}
	memory, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = memory.WriteAt(binary.LittleEndian.AppendUint32(nil, uint32(epochGap+by/time.Second)), int64(at))
	return errors.Join(err, memory.Close())
}

// findEpochGap returns the address of the constant in a program's code.
func findEpochGap(program string) (uint64, error) {
	f, err := elf.Open(program)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	text, lines := f.Section(".text"), f.Section(".gopclntab")
	if f.Machine != elf.EM_X86_64 || f.Type != elf.ET_EXEC || text == nil || lines == nil {
		return 0, errors.New("expected a Go program for amd64 with fixed addresses")
	}
	raw, err := lines.Data()
	if err != nil {
		return 0, err
	}
	table, err := gosym.NewTable(nil, gosym.NewLineTable(raw, text.Addr))
	if err != nil {
		return 0, err
	}
	now := table.LookupFunc("time.Now")
	if now == nil {
		return 0, errors.New("it has no time.Now")
	}
	code := make([]byte, now.End-now.Entry)
	if _, err := text.ReadAt(code, int64(now.Entry-text.Addr)); err != nil {
		return 0, err
	}
	gap := binary.LittleEndian.AppendUint32(nil, epochGap)
	if n := bytes.Count(code, gap); n != 1 {
		return 0, fmt.Errorf("expected the constant %#x once in time.Now, found it %d times: see what this version of Go does, with go tool objdump", epochGap, n)
	}
	return now.Entry + uint64(bytes.Index(code, gap)), nil
}
