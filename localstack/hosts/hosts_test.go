//go:build chaos

package hosts

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const guestEnv = "HOSTS_GUEST_DIR"

func TestMain(m *testing.M) {
	switch {
	case os.Getenv(guestEnv) != "":
		guest(os.Getenv(guestEnv))
	case Isolated():
		os.Exit(m.Run())
	default:
		os.Exit(Isolate())
	}
}

// guest runs on a host: it does what each line says, and answers with one.
func guest(dir string) {
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		switch words := strings.Fields(in.Text()); words[0] {
		case "time":
			fmt.Println(time.Now().Format(time.RFC3339))
		case "dial":
			patience, _ := time.ParseDuration(words[2])
			_, err := net.DialTimeout("tcp", words[1], patience)
			fmt.Println(err)
		case "send":
			fmt.Println(send(words[1], words[2], words[3]))
		case "resolve":
			fmt.Println(net.LookupHost(words[1]))
		case "write":
			f, err := os.Create(filepath.Join(dir, words[1]))
			if err == nil {
				_, err = f.WriteAt(make([]byte, 1<<20), 0)
				err = errors.Join(err, f.Sync(), f.Close())
			}
			fmt.Println(err)
		}
	}
}

// send sends so many bytes, and waits until the other side has closed the connection.
func send(addr, bytes, patience string) error {
	size, _ := strconv.Atoi(bytes)
	within, _ := time.ParseDuration(patience)
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()

	err = conn.SetDeadline(time.Now().Add(within))
	_, unsent := conn.Write(append(make([]byte, size), '\n'))
	_, unread := io.ReadAll(conn)
	return errors.Join(err, unsent, unread)
}

// takeLines closes each connection once it has sent a line.
func takeLines(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		_, _ = bufio.NewReader(conn).ReadBytes('\n') // the sender tells
		_ = conn.Close()
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestFaultsAreFelt: a schedule of faults that nobody feels would prove nothing.
func TestFaultsAreFelt(t *testing.T) {
	n, err := New("guest")
	must(t, err)
	defer n.Close()
	h, volume := n.Host("guest"), Volume(t.TempDir())
	must(t, volume.Mount())
	defer volume.Unmount()
	names := Names(t.TempDir())
	must(t, names.Mount())
	defer names.Unmount()
	must(t, names.Set(map[string]*Host{"guest.test": h}))
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = []string{guestEnv + "=" + string(volume)}
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, h.Start(cmd))
	defer cmd.Wait()
	defer in.Close()
	answers := bufio.NewScanner(out)
	expect := func(order, want string, least time.Duration) string {
		t.Helper()
		began := time.Now()
		fmt.Fprintln(in, order)
		if answers.Scan(); !strings.Contains(answers.Text(), want) || time.Since(began) < least {
			t.Errorf("%s: expected %q after %v or more, found %q after %v", order, want, least, answers.Text(), time.Since(began))
		}
		return answers.Text()
	}
	const fine, late = "<nil>", 300 * time.Millisecond

	l, err := net.Listen("tcp", n.Self.IP()+":7")
	must(t, err)
	defer l.Close()
	there, here, dial := []*Host{h}, []*Host{n.Self}, "dial "+l.Addr().String()
	seven := func(port int) bool { return port == 7 }
	undo := n.Apply(Rule{From: there, To: here, Port: seven, Loss: 1})
	expect(dial+" 300ms", "timeout", 0)
	undo()

	sink, err := net.Listen("tcp", n.Self.IP()+":9")
	must(t, err)
	defer sink.Close()
	go takeLines(sink)
	sending := "send " + sink.Addr().String()
	undo = n.Apply(Rule{From: there, To: here, MaxSize: 1500})
	expect(sending+" 1000 1m", fine, 0)
	expect(sending+" 2000 300ms", "timeout", 0)
	undo()
	undo = n.Apply(Rule{From: there, To: here, Rate: 1_000_000})
	expect(sending+" 300000 1m", fine, late)
	undo()

	expect("resolve guest.test", h.IP(), 0)
	expect("resolve other.test", "refused", 0)

	n.Apply(Rule{From: here, To: there, Port: seven, Loss: 1}) // connections in the other direction
	n.Apply(Rule{From: here, To: there, Delay: late})
	expect(dial+" 1m", fine, late)

	h.Disk.Set(DiskFault{Of: Syncs, Err: unix.EIO})
	expect("write a", "input/output error", 0)
	h.Disk.Set(DiskFault{Of: Writes, Delay: late})
	expect("write b", fine, late)
	h.Disk.Set(DiskFault{})
	must(t, volume.Fill())
	expect("write c", "no space", 0)
	must(t, volume.Free())
	expect("write d", fine, 0)

	for _, by := range []time.Duration{5 * time.Hour, -7 * time.Hour, 0} {
		must(t, ShiftClock(cmd.Process.Pid, by))
		told, err := time.Parse(time.RFC3339, expect("time", "", 0))
		if off := time.Until(told).Round(time.Hour); err != nil || off != by {
			t.Errorf("expected a clock that is off by %v, found %v, %v", by, off, err)
		}
	}
}
