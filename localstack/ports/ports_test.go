package ports

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestNobodyIsGivenTheSame: not twice in a process, nor in two that run at once,
// although nobody listens yet; what is in use is passed over.
func TestNobodyIsGivenTheSame(t *testing.T) {
	seen := map[int]bool{}
	take := func(n int) int {
		t.Helper()
		first, err := Take(n)
		if err != nil {
			t.Fatal(err)
		}
		for p := first; p < first+n; p++ {
			if seen[p] {
				t.Fatalf("port %d is given twice", p)
			}
			seen[p] = true
		}
		return first
	}
	if os.Getenv("PORTS_CHILD") != "" {
		for range 20 {
			fmt.Println("port", take(1))
		}
		fmt.Println("ready")
		if _, err := os.Stdin.Read(make([]byte, 1)); err == nil {
			t.Fatal("expected the end of the input")
		}
		return
	}
	last := take(3) + 2
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", last+2))
	if err == nil { // else somebody has it anyway
		defer l.Close()
	}
	if first := take(4); first <= last+2 && first+4 > last+2 {
		t.Fatalf("ports from %d on: %d is in use", first, last+2)
	}
	for range 30 {
		take(7)
	}

	var outputs []string
	for range 2 {
		child := exec.Command(os.Args[0], "-test.run", "^TestNobodyIsGivenTheSame$")
		child.Env = append(os.Environ(), "PORTS_CHILD=1")
		in, err := child.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		out, err := child.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := child.Start(); err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := in.Close(); err != nil {
				t.Error(err)
			}
			if err := child.Wait(); err != nil {
				t.Error(err)
			}
		}()
		var text strings.Builder
		for buf := make([]byte, 4096); !strings.Contains(text.String(), "ready"); {
			n, err := out.Read(buf)
			if err != nil {
				t.Fatalf("%v after %q", err, text.String())
			}
			text.Write(buf[:n])
		}
		outputs = append(outputs, text.String())
	}
	for _, output := range outputs {
		for line := range strings.Lines(output) {
			var p int
			if n, _ := fmt.Sscanf(line, "port %d", &p); n == 1 {
				if seen[p] {
					t.Fatalf("port %d is given twice", p)
				}
				seen[p] = true
			}
		}
	}
}

// A child has copies of all sockets between fork and exec, also of the one that has tried a port.
func TestAPortIsFreeWhileChildrenStart(t *testing.T) {
	done := make(chan error)
	go func() {
		var err error
		for i := 0; i < 50 && err == nil; i++ {
			err = exec.Command(os.Args[0], "-test.run=^$").Run()
		}
		done <- err
	}()

	port, err := Take(1)
	if err != nil {
		t.Fatal(err)
	}
	for {
		select {
		case err := <-done:
			if err != nil {
				t.Fatal(err)
			}
			return
		default:
		}

		if busy(port, 1) >= 0 {
			t.Errorf("port %d is still in use after it was tried", port)
			<-done
			return
		}
	}
}
